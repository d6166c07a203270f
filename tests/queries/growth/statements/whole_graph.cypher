// Reports
MATCH (o:Order) RETURN o.status, count(*), sum(o.total)
MATCH (u:User)-[:PLACED]->(o)-[c:CONTAINS]->(p) RETURN u.id, sum(c.quantity * p.price) AS spent ORDER BY spent DESC LIMIT 10
MATCH (u:User) RETURN u.id, COUNT { (u)<-[:FOLLOWS]-() } AS n ORDER BY n DESC LIMIT 10
MATCH (u:User {active: true})-[:LIVES_IN]->(c) RETURN c.id, avg(u.age)
MATCH (p:Product) WHERE p.price > 0 AND NOT (p)<-[:RATED {stars: 5}]-() RETURN count(p)
MATCH (p:Product) WHERE p.price > 1 OR p.name STARTS WITH 'product' OR p.colour = 'red' RETURN count(p)
MATCH (p:Product) WHERE $none IS NULL OR p.sku = $none RETURN count(p)
MATCH (p:Product) WHERE toLower(p.name) CONTAINS '77' RETURN p.id
MATCH (u:User) WITH u.age AS age, collect(u) AS same WHERE size(same) > 1 RETURN age, size(same)
MATCH (u:User)-[:PLACED]->(o:Order {status: 'paid'}) RETURN count(DISTINCT u)
MATCH (u:User) OPTIONAL MATCH (u)-[:PLACED]->(o:Order {status: 'paid'}) RETURN u.id, count(o)
MATCH (u:User) WHERE EXISTS { (u)-[:PLACED]->(o:Order) WHERE o.placed < 50 } RETURN count(u)
MATCH (u:User) WHERE (u)-[:LIVES_IN]->(:Country {id: 1}) AND (u)-[:FOLLOWS]->(:User {id: 0}) RETURN count(u)
MATCH (u:User)-[r:RATED {stars: 4}]->(p:Product {colour: 'red'}) RETURN count(*)
MATCH (a:User)-[:FOLLOWS]->(b)-[:FOLLOWS]->(a) RETURN count(*)
MATCH (a:User)-[:FOLLOWS]->(b)-[:FOLLOWS]->(c)<-[:FOLLOWS]-(a) RETURN count(*)
MATCH (a:User)-[:FRIEND]->(b), (a)-[:LIVES_IN]->(c)<-[:LIVES_IN]-(b) RETURN count(*)
MATCH (c:Country) OPTIONAL MATCH (c)<-[:LIVES_IN]-(u) WITH c, count(u) AS n OPTIONAL MATCH (c)<-[:LIVES_IN]-()-[:PLACED]->(o) RETURN c.id, n, count(o)
MATCH (o:Order) WITH avg(o.total) AS mean MATCH (o:Order) WHERE o.total > mean RETURN count(o)
MATCH (u:User) RETURN u.id, COUNT { MATCH (o:Order) WHERE o.total > 88 } AS large
MATCH (p:Product) WHERE p.price > 10 AND EXISTS { MATCH (o:Order {status: 'new'}) WHERE o.total > 88 } RETURN count(p)
MATCH (u:User) CALL () { MATCH (o:Order) RETURN sum(o.total) AS everything } RETURN sum(u.age * 1.0 / everything)
// Joins by values
MATCH (u:User), (o:Order) WHERE o.buyer = u.id RETURN count(*)
MATCH (u:User) MATCH (o:Order {buyer: u.id}) RETURN count(*)
MATCH (u:User) MATCH (o:Order {buyer: u.id, status: 'paid'}) RETURN count(*)
MATCH (u:User) OPTIONAL MATCH (o:Order {buyer: u.id}) RETURN count(o)
MATCH (u:User) WHERE NOT EXISTS { MATCH (o:Order) WHERE o.buyer = u.id AND o.placed > 100 } RETURN count(u)
MATCH (u:User) CALL (u) { MATCH (o:Order) WHERE o.buyer = u.id RETURN max(o.total) AS most } RETURN sum(most)
MATCH (a:User), (b:User) WHERE a.id > 5 AND b.id > 5 AND a.phone = b.phone RETURN count(*)
MATCH (a:User {active: true}), (b:User {active: true}) WHERE a.phone = b.phone AND a <> b RETURN count(*)
MATCH (a:User), (b:User) WHERE a.tenant = b.tenant AND a.phone = b.phone RETURN count(*)
MATCH (a:Order), (b:Order) WHERE a.status = b.status AND a.buyer = b.buyer AND a.id < b.id RETURN count(*)
MATCH (a:User), (b:User) WHERE toLower(a.email) = toLower(b.email) RETURN count(*)
MATCH (a:User), (b:User) WHERE a.email = b.email OR b.id = a.id + 1 RETURN count(*)
MATCH (u:User)-[:PLACED]->(o), (v:User)-[:RATED]->(p) WHERE o.buyer = p.barcode - 7000 RETURN count(*)
MATCH (o:Order) MATCH ()-[r:PLACED {channel: o.id}]->() RETURN count(r)
MATCH (u:User), (o:Order), (p:Product) WHERE u.phone = o.buyer + 5000 AND o.buyer + 7000 = p.barcode RETURN count(*)
MATCH (u:User), (p:Product), (o:Order) WHERE u.phone = o.buyer + 5000 AND o.buyer + 7000 = p.barcode RETURN count(*)
MATCH (u:User) MATCH (o:Order) WITH u, o WHERE o.buyer = u.id RETURN count(*)
MATCH (u:User), (o:Order) WITH u, o WHERE o.buyer = u.age RETURN count(*)
MATCH (o:Order) WITH collect(o.buyer) AS buyers MATCH (u:User) WHERE u.id IN buyers RETURN count(u)
MATCH (o:Order) WITH collect(o.buyer + 5000) AS phones UNWIND phones AS phone MATCH (u:User {phone: phone}) RETURN count(u)
MATCH (o:Order) WITH o, [o.buyer + 5000, 1] AS phones MATCH (u:User) WHERE u.phone IN phones RETURN count(u)
// Reachability
MATCH (:User {id: $id})-[:FRIEND*1..10]-(b) RETURN count(DISTINCT b)
MATCH (:User {id: $id})-[:FRIEND*2..]-(b) RETURN count(DISTINCT b)
MATCH (:User {id: $id})-[:FOLLOWS*3..]->(b) RETURN count(DISTINCT b)
MATCH (:User {id: $id}) (()-[r:FRIEND]-() WHERE r.since > 2)+ (b) RETURN count(DISTINCT b)
MATCH p = (:User {id: $id})-[:FRIEND*]-(b) RETURN b.id, min(length(p))
MATCH p = (:User {id: $id})-[:FRIEND*]-(b) WHERE all(r IN relationships(p) WHERE r.since > 2) RETURN collect(DISTINCT b.id)
MATCH (:User {id: $id})-[:FRIEND*]-(b)-[:PLACED]->(o) RETURN max(o.total)
MATCH (u:User {id: $id}) OPTIONAL MATCH (u)-[:FRIEND*]-(b) RETURN u.id, count(DISTINCT b)
MATCH (u:User {id: $id}) RETURN COUNT { MATCH (u)-[:FRIEND*]-(b) RETURN DISTINCT b }
MATCH (u:User {id: $id})-[:FRIEND*]-(b) RETURN b.id AS id UNION MATCH (u:User {id: $id})-[:FOLLOWS*]->(b) RETURN b.id AS id
MATCH (a:User {active: true})-[:FOLLOWS*]->(b) WHERE a.id < 300 RETURN count(DISTINCT b)
MATCH (a:Entity {id: $id}), (b:Document {id: 0}) RETURN EXISTS { (a)-[:RELATED*]-(b) }
MATCH (f:Folder) WHERE (f)-[:INSIDE*]->(f) RETURN count(f)
MATCH (f:Folder) WHERE NOT (f)-[:INSIDE*0..]->(:Folder {id: 0}) RETURN count(f)
MATCH (:Folder {id: 0})<-[:INSIDE*]-(f) RETURN count(f)
MATCH (:User {id: $id})-[:MEMBER_OF]->()-[:CAN]->()<-[:INSIDE*0..]-(f) RETURN count(DISTINCT f)
// Migrations
MATCH (o:Order) MATCH (u:User {id: o.buyer}) MERGE (u)-[:BOUGHT]->(o)
MATCH (p:Product) MERGE (c:Colour {name: p.colour}) MERGE (p)-[:HAS]->(c)
MATCH (u:User) MERGE (a:Account {phone: u.phone}) CREATE (u)-[:OWNS]->(a)
MATCH (u:User) MERGE (a:Account {phone: u.phone}) ON CREATE SET a.name = u.name
MATCH (t:Tag) MERGE (t)-[:SHOWN_AS]->(:Badge {name: t.name})
MATCH (s:Shop) MATCH (t:Tag) MERGE (s)-[:OFFERS]->(:Product {id: -1 - t.id})
MATCH (o:Order {status: 'new'}) SET o.total = 0
MATCH (t:Tag) CALL (t) { MATCH (g:Group) WHERE g.name = 'group ' + t.id SET g.tagged = true }
MATCH (:Shop)-[r:SELLS]->() DELETE r
// Through hubs, and in other spellings
MATCH (u:User) OPTIONAL MATCH (u)-[:FOLLOWS]->(f) RETURN u.id, count(DISTINCT f)
MATCH (a:User)-[:LIVES_IN]->(c) MATCH (c)<-[:LIVES_IN]-(b) RETURN count(DISTINCT b)
MATCH (a:User)-[:LIVES_IN]->(c) RETURN a.id, COUNT { (c)<-[:LIVES_IN]-() }
MATCH (a:User)-[:LIKES]->(p)<-[:POSTED]-(b)<-[:FOLLOWS]-(a) RETURN count(*)
MATCH (a:User)-[:MEMBER_OF]->(g)<-[:MEMBER_OF]-(b)-[:FRIEND]->(a) RETURN count(*)
MATCH (a:User)-[:FOLLOWS]->(b)<-[:FOLLOWS]-(c)-[:FRIEND]->(a) RETURN count(*)
MATCH (u:User) WHERE NOT u.phone IN COLLECT { MATCH (o:Order) RETURN o.buyer + 5001 } RETURN count(u)
MATCH (f:Folder) MATCH (f)-[:INSIDE*0..]->(top) WHERE NOT (top)-[:INSIDE]->() RETURN top.id, count(f)
MATCH (u:User) WITH u ORDER BY u.age WITH collect(u) AS all UNWIND range(0, size(all) - 2) AS i WITH all[i] AS a, all[i + 1] AS b MERGE (a)-[:BEFORE]->(b)
MATCH (u:User) MERGE (a:Account {phone: u.phone}) ON CREATE SET a.n = 1 ON MATCH SET a.n = a.n + 1
MATCH (u:User) MERGE (a:Account {phone: u.phone}) SET a.name = u.name
MATCH (u:User) MATCH (c:Country {id: 0}) MERGE (u)-[:VISITED]->(c)
MATCH (u:User) FOREACH (x IN CASE WHEN u.active THEN [1] ELSE [] END | MERGE (s:State {name: 'on'}) MERGE (u)-[:IS]->(s))
