// GraphQL libraries: a subquery for each nested field, filters as patterns, rules on every level
MATCH (this:User) WHERE this.id = $id RETURN this {.name, .email} AS this
MATCH (this:User) WHERE (this.email = $email OR this.id IN $ids) WITH * ORDER BY this.name ASC LIMIT 10 RETURN this {.name} AS this
MATCH (this:User) WITH * WHERE this.id = $id CALL (this) { MATCH (this)-[this0:POSTED]->(this1:Post) WITH DISTINCT this1 WITH this1 {.text} AS this1 RETURN collect(this1) AS var2 } RETURN this {.name, posts: var2} AS this
MATCH (this:User) WHERE this.id = $id CALL { WITH this MATCH (this)-[r:PLACED]->(o:Order) WITH collect({node: o, relationship: r}) AS edges WITH edges, size(edges) AS totalCount CALL { WITH edges UNWIND edges AS edge WITH edge.node AS o ORDER BY o.placed DESC LIMIT 5 RETURN collect({node: {id: o.id}}) AS page } RETURN {edges: page, totalCount: totalCount} AS connection } RETURN connection
MATCH (this:Post) WHERE EXISTS { MATCH (this)<-[:POSTED]-(this0:User) WHERE this0.id = $id } RETURN this {.text} AS this
MATCH (this:Post) WHERE (this)<-[:POSTED]-(:User {email: $email}) RETURN this.text
MATCH (this:Order) WHERE this.status = 'new' AND EXISTS { (this)-[:CONTAINS]->(:Product)<-[:RATED]-(:User {id: $id}) } RETURN this.id
MATCH (this:Post) WHERE single(this0 IN [(this)<-[:POSTED]-(this0:User) WHERE this0.id = $id | 1] WHERE true) RETURN this.text
MATCH (this:Post) OPTIONAL MATCH (this)<-[:POSTED]-(this0:User) WITH *, count(this0) AS authors WITH * WHERE this.id = $id AND authors <> 0 RETURN this.text
MATCH (this:Post) CALL (this) { MATCH (this)<-[:POSTED]-(u:User) RETURN count(u) AS authors } WITH * WHERE this.id = $id AND authors = 1 RETURN this.text
MATCH (this:Post) WITH * LIMIT 10 CALL (this) { MATCH (this)<-[:POSTED]-(u:User) RETURN head(collect(u {.name})) AS author } RETURN this {.text, author: author}
MATCH (this:Shop) CALL (this) { MATCH (this)-[:SELLS]->(p:Product) WHERE p.sku = $sku RETURN collect(p {.name}) AS products } RETURN products
MATCH (this:Shop) CALL (this) { MATCH (this)-[r:SELLS]->() RETURN count(r) AS n } RETURN n
CALL () { MATCH (n:User) WHERE n.id = $id RETURN n UNION MATCH (n:Product) WHERE n.id = $id RETURN n } RETURN n.name
MATCH (this:User) WHERE this.id = $id WITH * CALL (this) { OPTIONAL MATCH (c:Country) WHERE c.id = 3 CALL (*) { WITH collect(c) AS connected, collect(this) AS parents UNWIND parents AS parent UNWIND connected AS node MERGE (parent)-[:LIVES_IN]->(node) } } RETURN this.id
MATCH (this:Country) WHERE this.id = 1 CALL (this) { OPTIONAL MATCH (this)<-[r:LIVES_IN]-(u:User) WHERE u.id = $id DELETE r } RETURN this.id
UNWIND $fresh AS input CALL (input) { CREATE (u:User) SET u.id = input.id, u.name = input.name RETURN u } RETURN collect(u {.id}) AS data
// Object mappers: ids of the database, a pattern comprehension for each relationship
MATCH (n:User {id: $id}) WITH elementId(n) AS key MATCH (m) WHERE elementId(m) = key RETURN m
MATCH (n:User) WHERE id(n) = 30 OR id(n) = 31 RETURN n
MATCH (n) WHERE id(n) IN [30, 31] OPTIONAL MATCH (n)-[r:PLACED]->(o) RETURN collect(elementId(n)), collect(elementId(r)), collect(elementId(o))
MATCH (n:User) WHERE n.id = $id WITH n RETURN n, [[(n)-[r:PLACED]->(o:Order) | [r, o]], [(n)-[r:LIVES_IN]->(c:Country) | [r, c]]]
MATCH (n:User) WITH n WHERE n.email = $email RETURN n
MATCH (n:User) WITH n AS user WHERE user.email = $email RETURN user
MATCH (n:User) WITH n, n.email AS email WHERE email = $email RETURN n
MATCH (n:User) WITH DISTINCT n WHERE n.id IN $ids RETURN n
MATCH (n:User) WITH n ORDER BY n.age WHERE n.id IN $ids RETURN n
MATCH (n:User) MATCH (c:Country) WITH n, c WHERE n.id = $id AND c.id = 1 RETURN n, c
MATCH (n:User) MATCH (n)-[:PLACED]->(o) WHERE n.id = $id RETURN o
MATCH (n:User) WITH n MATCH (n)-[:PLACED]->(o:Order) WHERE n.id = $id RETURN o
MATCH (n:User) MATCH p = (n)-[:FOLLOWS*1..2]->(o) WHERE n.id = $id RETURN p
MATCH (n:User) MATCH (o:Order) WHERE n.id = $id AND o.id = $other CREATE (n)-[:PLACED]->(o)
MATCH (n:User) OPTIONAL MATCH (n)-[:PLACED]->(o) WITH n, collect(o) AS orders WHERE n.id = $id RETURN n, orders
MATCH (n:User) WITH n WHERE n.id = toInteger('21') RETURN n
MATCH (n:User) WHERE any(id IN $ids WHERE n.id = id) RETURN n
WITH $ids AS ids MATCH (n:User) WHERE n.id IN ids RETURN n
WITH {id: $id} AS filter MATCH (n:User) WITH n, filter WHERE n.id = filter.id RETURN n
MATCH (n:User) WHERE n.id = $id RETURN count(n) > 0
MATCH (c:Country {id: 1}) WITH c MATCH (c)<-[r:LIVES_IN]-(u) WHERE id(u) = 27 RETURN count(r)
OPTIONAL MATCH (old:User {id: $id}) WITH old WHERE old IS NOT NULL SET old += {age: 3} RETURN old UNION OPTIONAL MATCH (old:User {id: $id}) WITH old WHERE old IS NULL CREATE (n:User {id: $id}) RETURN n AS old
UNWIND $rows AS row MATCH (a:User) WHERE a.id = row.id WITH row, a MATCH (b:User) WHERE b.id = row.to MERGE (a)-[r:FRIEND]->(b) RETURN id(r)
UNWIND $rows AS row MATCH (n:$('User') {id: row.id}) RETURN n
// Retrieval: the surroundings of a few chunks or entities, and what was extracted from a text
UNWIND $ids AS id MATCH (c:Chunk {id: id})-[:PART]->(d) OPTIONAL MATCH (c)-[:MENTIONS]->(e) RETURN c.text, d.title, collect(e.name)
MATCH (c:Chunk {id: $id}) MATCH w = (:Chunk)-[:NEXT*0..2]->(c)-[:NEXT*0..2]->(:Chunk) WITH w ORDER BY length(w) DESC LIMIT 1 RETURN [x IN nodes(w) | x.text]
MATCH (c:Chunk {document: 4}) RETURN c.text ORDER BY c.position
MATCH (e:Entity) WHERE e.name IN ['entity 3', 'entity 4'] CALL (e) { MATCH (e)-[r:!MENTIONS]->(n) RETURN e.name + type(r) + n.name AS fact UNION ALL MATCH (e)<-[r:!MENTIONS]-(n) RETURN n.name + type(r) + e.name AS fact } RETURN fact LIMIT 50
MATCH (e:Entity) WHERE e.id IN $ids MATCH p = (e)-[:RELATED*1..2]-() UNWIND relationships(p) AS r WITH DISTINCT r RETURN startNode(r).name, endNode(r).name LIMIT 30
MATCH (a:Entity)-[r:RELATED]->(b:Entity) WHERE a.id IN $ids AND b.id IN range(60, 80) RETURN a.id, b.id
MATCH (a:Entity)-[r:RELATED]->(b:Entity) WHERE a.name = 'entity 3' OR b.name = 'entity 3' RETURN a.id, b.id
MATCH (c:Chunk)-[:MENTIONS]->(e:Entity) WHERE e.id IN $ids WITH c, count(DISTINCT e) AS n ORDER BY n DESC LIMIT 3 RETURN c.text
MATCH (e:Entity) WHERE e.id IN $ids WITH collect(e) AS found UNWIND found AS a MATCH (a)-[r:RELATED]-(b) WHERE NOT b IN found RETURN b.name
MATCH (e:Entity) WHERE e.id IN $ids WITH collect(e) AS found MATCH (c:Chunk)-[:MENTIONS]->(x) WHERE x IN found RETURN DISTINCT c.text
MATCH (e:Entity {id: $id}) MATCH (c:Chunk)-[:MENTIONS]->(x:Entity) WHERE x = e RETURN c.text
MATCH (c:Chunk {id: $id}) UNWIND $fresh AS row MERGE (e:Entity {id: row.id}) SET e += row MERGE (c)-[:MENTIONS]->(e)
MERGE (a:Entity {name: 'entity 3'}) SET a.kind = 'person' MERGE (b:Entity {name: 'Paris'}) SET b.kind = 'place' MERGE (a)-[:RELATED]->(b)
MATCH (d:Document {id: 4})<-[:PART]-(c) OPTIONAL MATCH (c)-[:MENTIONS]->(e) WHERE COUNT { (e)<-[:MENTIONS]-() } = 1 DETACH DELETE d, c, e
// Browsers
MATCH (n) RETURN n LIMIT 25
MATCH p = ()-[:FRIEND]->() RETURN p LIMIT 25
MATCH (n)-[r]->(m) RETURN n, r, m LIMIT 25
MATCH (n:User) OPTIONAL MATCH (n)-[r:PLACED]->(m) RETURN n, r, m LIMIT 25
