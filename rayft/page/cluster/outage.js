// The alert for a cluster, or a group of servers, that has no leader, and what to do about it.

import { h } from "../common/dom.js";

const code = (text) => h("code", {}, text);

/** Says what is wrong, for groups with {title, servers, leader}. It is empty if all have a leader. */
export function outageTitle(groups) {
  const leaderless = groups.filter((group) => !group.leader);
  const sentences = leaderless.map(({ title, servers }) => {
    const up = servers.filter((server) => server.health === "up").length;
    // A user who may not list the servers cannot tell which of them are up.
    const hasLostMajority = up > 0 && up <= servers.length / 2;
    const cause = hasLostMajority ? "has lost its majority" : "has no leader";
    return `${title || "The cluster"} ${cause}, and accepts no writes.`;
  });
  return sentences.join(" ");
}

/** The elements of the alert: its title, the effects, and the steps to take. */
export const outageParts = (title) => [
  h("h2", {}, title),
  h(
    "p",
    {},
    "A leader needs more than half of the voting servers. Until one is elected, writes and ordinary reads wait, and then fail. Committed data is not lost by that.",
  ),
  h(
    "ol",
    {},
    h(
      "li",
      {},
      "Start or reconnect the servers that are marked red below. The cluster then goes on by itself within seconds.",
    ),
    h(
      "li",
      {},
      "If this alert stays, run ",
      code("rayft status"),
      " on a server's host. It names the cause and the remedy.",
    ),
    h(
      "li",
      {},
      "Only if the other servers' disks are lost for good, use ",
      code("rayft recover"),
      ". It may lose the latest writes, so first read the guide “Operating a cluster”.",
    ),
  ),
];
