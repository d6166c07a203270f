MATCH (u:User) WHERE u.email = $email OR u.name = 'user 100022' RETURN u.id
MATCH (u:User {tenant: 1, handle: 'h21'}) RETURN u.id
MATCH (u:User {tenant: 1}) WHERE u.handle IN ['h21', 'h25'] RETURN u.id
MATCH (u:User) WHERE u.tenant IN [1, 2] AND u.handle = 'h21' RETURN u.id
MATCH (u:User) WHERE u.tenant = 1 AND u.handle STARTS WITH 'h21x' RETURN count(u)
MATCH (u:User) WHERE (u.tenant = 1 AND u.handle = 'h21') OR (u.tenant = 2 AND u.handle = 'h22') RETURN u.id
MATCH (u:User {active: true, email: $email}) RETURN u.id
MATCH (u:User {id: $id})-[:FOLLOWS]->(f)-[:POSTED]->(p) RETURN p.text, f.name ORDER BY p.created DESC LIMIT 10
MATCH (u:User {id: $id})-[:FOLLOWS]->(f:User {active: true})-[:POSTED]->(p:Post) WHERE p.created > 0 RETURN p.id ORDER BY p.created DESC LIMIT 10
MATCH (u:User {id: $id})-[:FOLLOWS]->(f) CALL (f) { MATCH (f)-[:POSTED]->(p) RETURN p ORDER BY p.created DESC LIMIT 1 } RETURN p.id
MATCH (u:User {id: $id})-[:FOLLOWS]->(f)-[:POSTED]->(p) RETURN p.id, COUNT { (p)<-[:LIKES]-() } AS likes, EXISTS { (u)-[:LIKES]->(p) } AS liked
MATCH (u:User {id: $id})-[:FOLLOWS]->(f)-[:POSTED]->(p) OPTIONAL MATCH (p)<-[l:LIKES]-() RETURN p.id, count(l)
MATCH (u:User {id: $id})-[:FOLLOWS]->(f)-[:POSTED]->(p) OPTIONAL MATCH (p)<-[l:LIKES]-(:User {id: $other}) RETURN p.id, l IS NOT NULL
MATCH (u:User {id: $id})-[:FOLLOWS]->(f) RETURN f.name, EXISTS { (f)-[:FOLLOWS]->(u) } AS back
MATCH (u:User {id: $id})-[:FOLLOWS]->(f) RETURN f.name, COUNT { (f)<-[:FOLLOWS]-() } AS followers
MATCH (u:User {id: $id})-[:FOLLOWS]->()-[:FOLLOWS]->(s) WHERE s <> u AND NOT (u)-[:FOLLOWS]->(s) RETURN s.id, count(*) AS n ORDER BY n DESC LIMIT 5
MATCH (a:User {id: $id})-[:FOLLOWS]->(m)<-[:FOLLOWS]-(b:User {id: $other}) RETURN m.id
MATCH (a:User {id: $id})-[:FOLLOWS]->(m)-[:FOLLOWS]->(b:User {id: 0}) RETURN m.id
MATCH (b:User {id: 0})<-[:FOLLOWS]-(m)<-[:FOLLOWS]-(a:User {id: $id}) RETURN m.id
MATCH (b:User {id: 0})<-[:FOLLOWS]-(a:User {id: $id}) RETURN a.id
MATCH (a:User {id: $id})-[:FRIEND]-(m)-[:FRIEND]-(b:User {id: $other}) RETURN count(DISTINCT m)
MATCH (a:User {id: $id})-[:FRIEND]-(b)-[:FRIEND]-(c)-[:FRIEND]-(a) RETURN count(*)
MATCH (a:User {id: $id})-[:FRIEND*1..2]-(b) RETURN DISTINCT b.id
MATCH (a:User {id: $id})-[:FRIEND*1..3]-(b:User {active: true}) RETURN count(DISTINCT b)
MATCH p = (a:User {id: $id})-[:FRIEND*1..3]-(b) RETURN b.id, min(length(p)) AS distance ORDER BY distance LIMIT 20
MATCH p = shortestPath((a:User {id: $id})-[:FRIEND*]-(b:User {id: 25})) RETURN length(p)
MATCH p = allShortestPaths((a:User {id: $id})-[:FRIEND*..6]-(b:User {id: 25})) RETURN length(p)
MATCH p = SHORTEST 1 (a:User {id: $id})-[:FRIEND]-+(b:User {id: 25}) RETURN length(p)
MATCH (a:User {id: $id}), (b:User {id: 25}) RETURN EXISTS { (a)-[:FRIEND*]-(b) }
MATCH (a:User {id: $id}) WHERE (a)-[:FRIEND*..6]-(:User {id: 25}) RETURN a.id
MATCH (a:User {id: $id})-[:FRIEND*]-(b) RETURN DISTINCT b.id LIMIT 10
MATCH (a:User {id: $id})-[:FRIEND]-(f)-[:LIVES_IN]->(:Country {id: 2}) RETURN f.id
MATCH (a:User {id: $id})-[:LIVES_IN]->(c)<-[:LIVES_IN]-(f)-[:FRIEND]-(a) RETURN count(f)
MATCH (c:Country {id: 2}) MATCH (a:User {id: $id}) MATCH (c)<-[:LIVES_IN]-(f)-[:FRIEND]-(a) RETURN f.id
MATCH (:Tag {name: 'tag0'})<-[:TAGGED]-(p)<-[:POSTED]-(:User {id: $id}) RETURN p.id
MATCH (p:Post {id: $id})<-[:ON]-(c)<-[:WROTE]-(u) RETURN c.text, u.name ORDER BY c.created SKIP 1 LIMIT 10
MATCH (p:Post) WHERE p.created < 100 RETURN p.id ORDER BY p.created DESC LIMIT 10
MATCH (u:User {id: $id})-[r]-(x) RETURN type(r), count(*)
MATCH (u:User {id: 0})-[r]-() RETURN count(r)
MATCH (u:User {id: 0}) WHERE (u)<-[:FOLLOWS]-() RETURN u.id
MATCH (u:User {id: $id})-[:POSTED]->(p) RETURN p.id AS id UNION MATCH (u:User {id: $id})-[:LIKES]->(p) RETURN p.id AS id
MATCH (a:User)-[:FRIEND]->(b:User) WHERE a.id = $id OR b.id = $id RETURN a.id, b.id
MATCH (a:User {id: $id}), (b:User {id: 0}) MERGE (a)-[f:FOLLOWS]->(b) ON CREATE SET f.at = 1
MATCH (a:User {id: $id}), (b:User {id: 0}) MERGE (b)-[:FOLLOWS]-(a)
MATCH (:User {id: $id})-[f:FOLLOWS]->(:User {id: 0}) DELETE f
MATCH (u:User {id: $id}) CREATE (u)-[:POSTED]->(p:Post {id: -1}) FOREACH (name IN ['tag0', 'new'] | MERGE (t:Tag {name: name}) MERGE (p)-[:TAGGED]->(t))
MATCH (u:User {id: $id}) OPTIONAL MATCH (u)-[:POSTED]->(p) OPTIONAL MATCH (p)<-[:ON]-(c) DETACH DELETE u, p, c
