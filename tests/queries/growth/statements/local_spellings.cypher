// Other ways to say the same, totals, and questions at a hub
MATCH (p:Product) WHERE p.sku = $sku OR p.sku IS NULL AND p.id = $id RETURN p.id
MATCH (p:Product) WHERE p.id = coalesce($none, $id) RETURN p.id
MATCH (p:Product) WHERE p.sku IN [row IN $rows | row.sku] RETURN p.id
MATCH (p:Product) WHERE true AND (false OR p.id = $id) RETURN p.id
MATCH (p:Product WHERE p.id = $id)-[c:IN_CATEGORY WHERE c.x IS NULL]->(k) RETURN k.name
MATCH (p:Product) FILTER p.id = $id RETURN p.id
MATCH (p) WHERE 'Product' IN labels(p) AND p.id = $id RETURN p.id
MATCH (p) WHERE p:Product AND p.id = $id OR p:User AND p.email = $email RETURN p.id
MATCH (u:User {id: 0})-[r]->(x) WHERE type(r) = 'POSTED' RETURN x.id
MATCH (u:User {id: 0})-[r]-(x) WHERE type(r) = 'POSTED' RETURN x.id
MATCH (u:User {id: 0})-[r]-(x) WHERE type(r) IN ['POSTED', 'PLACED'] RETURN x.id
MATCH (u:User {id: 0})-[r:POSTED|PLACED]-(x) RETURN x.id
MATCH (u:User {id: 0}) RETURN EXISTS { (u)<-[:FOLLOWS]-() }
MATCH (u:User {id: 0}) OPTIONAL MATCH (u)<-[:FOLLOWS]-(f) WITH u, count(f) AS followers OPTIONAL MATCH (u)-[:POSTED]->(p) RETURN followers, count(p)
MATCH (u:User {id: 0}) WHERE COUNT { (u)<-[:FOLLOWS]-() } > 3 RETURN u.id
MATCH (u:User) WHERE u.id IN [0, 1] OPTIONAL MATCH (u)<-[f:FOLLOWS]-(me:User {id: $id}) RETURN u.id, f IS NOT NULL
MATCH (me:User {id: $id}), (u:User {id: 0}) OPTIONAL MATCH (u)<-[f:FOLLOWS]-(me) RETURN f IS NOT NULL
MATCH (me:User {id: $id}), (u:User {id: 0}) RETURN COUNT { (u)<-[:FOLLOWS]-(x)<-[:FOLLOWS]-(me) }
MATCH (me:User {id: $id}), (u:User {id: 0}) RETURN [(u)<-[:FOLLOWS]-(x)-[:FRIEND]-(me) | x.name]
MATCH (a:User {id: $id}), (b:User {id: 25}) OPTIONAL MATCH p = (a)-[:FRIEND*..12]-(b) RETURN min(length(p))
MATCH (a:User {id: $id})-[:FRIEND*..12]-(b:User {id: 25}) RETURN b.id LIMIT 1
CALL () { MATCH (n:User) RETURN count(n) AS users } CALL () { MATCH ()-[r:PLACED]->() RETURN count(r) AS orders } RETURN users, orders
RETURN COUNT { (:User) } AS users, COUNT { ()-[:PLACED]->() } AS orders
MATCH (n:User) RETURN 'users' AS what, count(n) AS n UNION ALL MATCH (n:Order) RETURN 'orders' AS what, count(n) AS n
RETURN EXISTS { (:User) } AS any
MATCH (u:User {id: $id}) RETURN u.name, COUNT { (:Order) } AS everything
MATCH (o:Order) WITH count(o) AS total MATCH (o:Order) WITH total, o LIMIT 10 RETURN total, collect(o.id)
MATCH (c:Country) RETURN c.id, COUNT { (c)<-[:LIVES_IN]-() }
MATCH (c:Country)<-[:LIVES_IN]-(u) RETURN c.id, count(u)
OPTIONAL MATCH (u:User) WHERE u.email = $email OR u.id = $other RETURN u.id
UNWIND $rows AS row OPTIONAL MATCH (p:Product) WHERE p.id = row.id OR p.sku = row.sku RETURN p.id
UNWIND $rows AS row MATCH (:User {id: row.id})-[r:FOLLOWS]->(:User {id: 0}) SET r.seen = true
UNWIND $rows AS row MERGE (c:Country {id: 1}) MERGE (u:User {id: row.id}) MERGE (u)-[:LIVES_IN]->(c)
UNWIND $rows AS row MATCH (s:Shop {id: 0}), (p:Product {id: row.id}) MERGE (s)-[r:SELLS {offer: row.id}]->(p) SET r += row
MATCH (s:Shop {id: 0}) MERGE (s)-[:SELLS]->(p:Product {id: 21})-[:IN_CATEGORY]->(c:Category {id: 2})
MATCH (c:Country {id: 1}) MERGE (c)<-[:LIVES_IN]-(u:User {tenant: 1, handle: 'h21'})
// Existence by counting, either of two patterns, optional filters, and order by a member of a map
MATCH (p:Post) RETURN p {.id, .created} AS post ORDER BY post.created DESC LIMIT 10
OPTIONAL MATCH (u:User {id: $id}) MATCH (p:Post) RETURN p.id, u.name ORDER BY p.created DESC LIMIT 10
MATCH (u:User) WHERE any(row IN $rows WHERE row.id = u.id) RETURN u.id
MATCH (u:User) WHERE $email IN [u.email, u.name] RETURN u.id
MATCH (u:User) WHERE u.id = coalesce($id, u.id) RETURN u.id
MATCH (p:Post) WHERE size([(p)<-[:POSTED]-(u:User) WHERE u.id = $id | 1]) > 0 RETURN p.id
MATCH (p:Post) WHERE single(u IN [(p)<-[:POSTED]-(u:User) WHERE u.id = $id | 1] WHERE true) RETURN p.id
MATCH (p:Post) WHERE COUNT { (p)<-[:POSTED]-(:User {id: $id}) } > 0 RETURN p.id
MATCH (p:Post) WHERE (p)<-[:POSTED]-(:User {id: $id}) OR (p)<-[:LIKES]-(:User {id: $id}) RETURN p.id
MATCH (u:User {id: $id}) MATCH (p:Post) WHERE (u)-[:POSTED]->(p) OR (u)-[:LIKES]->(p) RETURN p.id
MATCH (u:User {id: $id}) MATCH (a:User)-[:POSTED]->(p) WHERE a = u OR (u)-[:FOLLOWS]->(a) RETURN p.id
MATCH (p:Post) RETURN {id: p.id, at: p.created} AS post ORDER BY post.at DESC LIMIT 10
MATCH (p:Post) RETURN p {.*} AS p ORDER BY p.created LIMIT 10
MATCH (p:Post) WHERE p.id = $id OR EXISTS { (p)<-[:POSTED]-(:User {id: $other}) } RETURN p.id
