MATCH (u:User {id: $id})-[:MEMBER_OF]->()-[:PART_OF*0..]->(g) RETURN DISTINCT g.name
MATCH (f:Folder {id: 300})-[:INSIDE*0..]->(a) RETURN collect(a.name)
MATCH p = (:Folder {id: 0})<-[:INSIDE*]-(:Folder {id: 300}) RETURN [f IN nodes(p) | f.name]
MATCH p = (f:Folder {id: 300})-[:INSIDE*]->(top) WHERE NOT (top)-[:INSIDE]->() RETURN length(p)
MATCH (u:User {id: $id}), (f:Folder {id: 300}) RETURN EXISTS { (u)-[:MEMBER_OF]->()-[:PART_OF*0..]->()-[:CAN]->()<-[:INSIDE*0..]-(f) }
MATCH (u:User {id: $id})-[:MEMBER_OF]->(:Group)-[:PART_OF*0..]->(:Group)-[c:CAN]->(:Folder)<-[:INSIDE*0..]-(f:Folder {id: 300}) RETURN DISTINCT c.right
MATCH (f:Folder {id: 300})-[:INSIDE*0..]->()<-[:CAN {right: 'read'}]-(g)<-[:MEMBER_OF]-(u:User {id: $id}) RETURN count(*) > 0
MATCH (f:Folder {id: 300}) WHERE EXISTS { (f)-[:INSIDE*0..]->()<-[:CAN]-()<-[:MEMBER_OF]-(:User {email: $email}) } RETURN f.name
MATCH (f:Folder) WHERE f.id IN $ids AND EXISTS { MATCH (u:User {id: $id})-[:MEMBER_OF]->(g)-[:CAN]->(a) MATCH (f)-[:INSIDE*0..]->(a) } RETURN f.id
MATCH (a:Folder {id: 0}), (b:Folder {id: 300}) RETURN EXISTS { (a)<-[:INSIDE*]-(b) }, EXISTS { (a)-[:INSIDE*]->(b) }
MATCH p = (f:Folder {id: 300})-[:INSIDE*]->(:Folder {id: 0}) WHERE none(x IN nodes(p) WHERE x.deleted) RETURN length(p)
MATCH p = (:Folder {id: 0})<-[:INSIDE*]-(f) WHERE all(x IN nodes(p) WHERE x.id < 20) RETURN f.id
MATCH (:Folder {id: 0}) ((a)<-[:INSIDE]-(b) WHERE b.id < 20)+ (f) RETURN f.id
MATCH p = (:Folder {id: 0})<-[:INSIDE*]-(f) WHERE length(p) <= 2 RETURN f.id
MATCH (:Folder {id: 0})<-[:INSIDE*1..2]-(f) RETURN f.name, COUNT { (f)<-[:INSIDE]-() }
MATCH (g:Group {id: 0}) RETURN EXISTS { (g)<-[:MEMBER_OF]-(:User {email: $email}) }
MATCH (g:Group {id: 0})<-[:MEMBER_OF]-(u:User) WHERE u.email = $email OR u.id = $other RETURN u.id
MATCH (g:Group {id: 0}) UNWIND $ids AS id MATCH (u:User {id: id}) MERGE (u)-[:MEMBER_OF]->(g)
MATCH (g:Group {id: 0})<-[m:MEMBER_OF]-(u:User) WHERE u.id IN $ids DELETE m
MATCH (f:Folder {id: 300})-[old:INSIDE]->(), (to:Folder {id: 5}) WHERE NOT (to)-[:INSIDE*0..]->(f) DELETE old CREATE (f)-[:INSIDE]->(to)
