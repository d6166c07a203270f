// Finds the hierarchy in a directed graph. Nodes are indexes, and a link is [start, end].

/**
 * Returns the graph without cycles and shortcuts: the `children` of each node, and all nodes in
 * topological `order`. A shortcut is a link whose end is also reached by a longer path.
 */
export function hierarchyOf(count, links) {
  const successors = withoutCycles(successorLists(count, links));
  const order = reversePostorder(successors);
  const descendants = []; // a bit set for each node
  const children = [];
  const shortcuts = [];
  const bit = (node) => 1n << BigInt(node);
  for (const node of order.toReversed()) {
    const indirect = successors[node].reduce((all, next) => all | descendants[next], 0n);
    children[node] = successors[node].filter((next) => !(indirect & bit(next)));
    shortcuts[node] = new Set(successors[node].filter((next) => indirect & bit(next)));
    descendants[node] = children[node].reduce((all, next) => all | bit(next), indirect);
  }
  return { order, children, isShortcut: ([start, end]) => shortcuts[start].has(end) };
}

function successorLists(count, links) {
  const sets = Array.from({ length: count }, () => new Set());
  for (const [start, end] of links) sets[start].add(end);
  return sets.map((set) => [...set]);
}

/** Adjacency lists with every link reversed. */
export function transposed(lists) {
  const reversed = lists.map(() => []);
  for (const [start, ends] of lists.entries()) for (const end of ends) reversed[end].push(start);
  return reversed;
}

function reversePostorder(successors) {
  const finished = [];
  const seen = new Set();
  const stack = [{ node: -1, rest: successors.keys() }]; // a virtual root above all nodes
  while (stack.length) {
    const { value: next, done } = stack.at(-1).rest.next();
    if (done) finished.push(stack.pop().node);
    else if (!seen.has(next)) {
      seen.add(next);
      stack.push({ node: next, rest: successors[next].values() });
    }
  }
  return finished.reverse().slice(1);
}

/**
 * Within each strongly connected component (Kosaraju's algorithm), keeps only the links that lead
 * away from its first node. So a network of two-way links gets few layers.
 */
function withoutCycles(successors) {
  const predecessors = transposed(successors);
  const componentOf = new Map();
  const depths = [];
  for (const first of reversePostorder(successors)) {
    if (componentOf.has(first)) continue;
    const members = hopsFrom(first, predecessors, (node) => !componentOf.has(node));
    for (const [node, hops] of hopsFrom(first, successors, (node) => members.has(node))) {
      componentOf.set(node, first);
      depths[node] = hops;
    }
  }
  return successors.map((ends, start) =>
    ends.filter(
      (end) => componentOf.get(start) !== componentOf.get(end) || depths[start] < depths[end],
    ),
  );
}

function hopsFrom(first, lists, isAllowed) {
  const hops = new Map([[first, 0]]);
  for (const [node, count] of hops) {
    for (const next of lists[node])
      if (!hops.has(next) && isAllowed(next)) hops.set(next, count + 1);
  }
  return hops;
}
