// Lookups
MATCH (p:Product {sku: $sku}) RETURN p
MATCH (p:Product) WHERE p.id IN $ids RETURN p.name ORDER BY p.price
MATCH (p:Product) WHERE p.id = $id OR p.sku = $sku RETURN p
MATCH (p:Product) WHERE p.id IN $ids OR p.sku IN ['sku1', 'sku2'] RETURN p.id
MATCH (p:Product) WHERE p.price < 5 OR 20 <= p.price <= 25 RETURN p.id
MATCH (p:Product) WHERE p.name STARTS WITH 'product 10001' OR p.name STARTS WITH 'product 10002' RETURN p.id
MATCH (p:Product) WHERE (p.id = $id AND p.stock >= 0) OR (p.sku = $sku AND p.colour = 'green') RETURN p.id
MATCH (p:Product) WHERE p.colour = 'red' AND (p.id = $id OR p.sku = $sku) RETURN p.id
MATCH (p:Product) WHERE ($none IS NULL OR p.colour = $none) AND ($sku IS NULL OR p.sku = $sku) RETURN p.id
MATCH (p:Product) WHERE p.price >= 10 AND p.price < 20 RETURN p.id
MATCH (p:Product) WHERE p.price >= 10 AND p.price < 20 AND p.colour = 'red' RETURN p.id
MATCH (p:Product {colour: 'red', sku: 'sku21'}) RETURN p.id
MATCH (p:Product) WHERE p.name STARTS WITH 'product 10001' RETURN p.name ORDER BY p.name LIMIT 5
MATCH (o:Order {status: 'paid'}) WHERE o.placed < 40 RETURN o.id
MATCH (o:Order) WHERE o.status IN ['paid', 'new'] AND o.placed >= 10 AND o.placed < 40 RETURN o.id
MATCH (u)-[r:PLACED {receipt: 'r21'}]->(o) RETURN u.id, o.id
MATCH (u:User)-[r:PLACED]->(o) WHERE r.receipt = 'r21' OR r.receipt STARTS WITH 'r21x' RETURN o.id
MATCH (n:Product|User {id: $id}) RETURN n
MATCH (p:Product) RETURN count(p)
MATCH ()-[r:CONTAINS]->() RETURN count(r)
// First rows
MATCH (p:Product) RETURN p LIMIT 10
MATCH (p:Product) WHERE p.price > 0 RETURN p.id LIMIT 10
MATCH (o:Order {status: 'new'}) RETURN o.id LIMIT 10
MATCH (p:Product) WHERE p.price > 50 RETURN p.id ORDER BY p.price LIMIT 10
MATCH (o:Order) WHERE o.status = 'paid' AND o.placed > 100 RETURN o.id ORDER BY o.placed LIMIT 10
MATCH (p:Product) WHERE p.price IS NOT NULL RETURN max(p.price)
MATCH (:Shop {id: 0})-[:SELLS]->(p:Product) WHERE p.price > 50 RETURN p.id ORDER BY p.price LIMIT 10
MATCH (n:User) RETURN n ORDER BY n.id SKIP 20 LIMIT 10
MATCH (u:User)-[:POSTED]->(p:Post) WHERE p.created > 10 RETURN u.name, p.text ORDER BY p.created DESC LIMIT 10
// Around one node
MATCH (u:User {id: $id})-[:PLACED]->(o)-[c:CONTAINS]->(p) RETURN o.id, sum(c.quantity * p.price) AS total ORDER BY total DESC
MATCH (u:User {id: $id})-[:PLACED]->(o:Order {status: 'new'}) RETURN o.id
MATCH (u:User {id: $id})-[:PLACED]->(o:Order) WHERE o.placed > 3 RETURN o.id ORDER BY o.placed DESC LIMIT 5
MATCH (p:Product {id: $id})<-[:CONTAINS]-(:Order)-[:CONTAINS]->(q) RETURN q.id, count(*) AS n ORDER BY n DESC LIMIT 5
MATCH (u:User {id: $id})-[:RATED]->()<-[:RATED]-(v)-[:RATED]->(p) WHERE NOT (u)-[:RATED]->(p) RETURN p.id, count(*)
MATCH (p:Product {id: $id}) OPTIONAL MATCH (p)<-[r:RATED]-() RETURN p.name, avg(r.stars), count(r)
MATCH (p:Product {id: $id})<-[r:RATED]-(u) WHERE r.stars >= 1 RETURN u.id
MATCH (p:Product {id: $id})-[:IN_CATEGORY]->()-[:CHILD_OF*0..]->(c) RETURN collect(c.name)
MATCH (:Category {id: 0})<-[:CHILD_OF*0..]-()<-[:IN_CATEGORY]-(p:Product {id: $id}) RETURN p.id
MATCH (c:Category {id: 0}) MATCH (c)<-[:CHILD_OF*]-(d:Category {id: $id}) RETURN d.name
MATCH (p:Product {id: $id})-[:IN_CATEGORY]->(c)<-[:IN_CATEGORY]-(q:Product {colour: 'red'}) RETURN q.id
MATCH (o:Order {id: $id}) MATCH (u:User {id: o.buyer}) RETURN u.name
MATCH (o:Order), (u:User) WHERE o.id = $id AND u.id = o.buyer RETURN u.name
MATCH (o:Order), (p:Product) WHERE o.placed < 30 AND p.price < 30 AND o.total = p.stock RETURN count(*)
MATCH (a:Order), (b:Order) WHERE a.placed < 60 AND b.placed < 60 AND a.status = b.status RETURN count(*)
// Beside a hub
MATCH (s:Shop {id: 0})-[:SELLS]->(p:Product {sku: $sku}) RETURN p.id
MATCH (s:Shop {id: 0}) WITH s MATCH (s)-[:SELLS]->(p:Product {sku: $sku}) RETURN p.id
MATCH (s:Shop)-[:SELLS]->(p:Product) WHERE p.id IN $ids RETURN p.id
MATCH (s:Shop {id: 0}) UNWIND $rows AS row MATCH (s)-[:SELLS]->(p:Product {sku: row.sku}) RETURN p.id
MATCH (s:Shop {id: 0}) OPTIONAL MATCH (s)-[:SELLS]->(p:Product {id: $id}) RETURN p.id
MATCH (s:Shop {id: 0}) WITH s MATCH (s)-[r:SELLS {offer: 21}]->(p) RETURN p.id
MATCH (s:Shop {id: 0}) WITH s MATCH (s)-[:SELLS]->(p)<-[:CONTAINS]-(:Order {id: $id}) RETURN p.id
MATCH (s:Shop {id: 0}) RETURN COUNT { (s)-[:SELLS]->() }
MATCH (s:Shop {id: 0})-[:SELLS]->() RETURN count(*)
MATCH (s:Shop {id: 0}) OPTIONAL MATCH (s)-[r:SELLS]->() RETURN s.id, count(r)
MATCH (s:Shop {id: 0}) RETURN size([(s)-[:SELLS]->(p) | p])
MATCH (s:Shop {id: 0}), (p:Product {id: $id}) RETURN EXISTS { (s)-[:SELLS]->(p) }
// Writes
MATCH (p:Product {sku: $sku}) SET p.stock = p.stock - 1, p.price = 3.5
MATCH (u:User {id: $id}) CREATE (u)-[:PLACED]->(o:Order {id: -1}) WITH o UNWIND $rows AS row MATCH (p:Product {sku: row.sku}) CREATE (o)-[:CONTAINS]->(p)
UNWIND $rows AS row MERGE (p:Product {sku: row.sku}) ON MATCH SET p.name = row.name
MATCH (s:Shop {id: 0}) UNWIND $fresh AS row MERGE (s)-[:SELLS]->(p:Product {id: row.id})
MATCH (s:Shop {id: 0}) UNWIND $rows AS row MERGE (s)-[:SELLS]->(p:Product {id: row.id}) SET p.name = row.name
MATCH (s:Shop {id: 0}) UNWIND $fresh AS row MERGE (p:Product {id: row.id}) MERGE (s)-[:SELLS]->(p)
MATCH (s:Shop {id: 0}) FOREACH (row IN $fresh | MERGE (s)-[:SELLS]->(:Product {id: row.id}))
MATCH (:Shop {id: 0})-[r:SELLS]->(:Product {id: $id}) DELETE r
MATCH (p:Product {id: $id}) DETACH DELETE p
MATCH (o:Order {status: 'new'}) WITH o LIMIT 5 SET o.status = 'paid'
MATCH (o:Order) WHERE o.placed < 10 DETACH DELETE o
