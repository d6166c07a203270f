COPY `Person` (`id`,`name`,`zip`,`day`,`born`,`seen`,`zoned`,`wait`,`height`,`ok`,`tags`,`scores`,`uid`,`picture`,`address`) FROM "Person.csv" (parallel=true);
COPY `Big City` (`name`) FROM "Big City.csv" (parallel=true);
COPY `Post` (`id`,`the text`,`counts`,`grid`) FROM "Post.csv" (parallel=true);
COPY `Nothing` (`id`) FROM "Nothing.csv" (parallel=true);
COPY `KNOWS` (`since`) FROM "KNOWS_Person_Person.csv" (to='Person', from='Person', parallel=true);
COPY `LIKES` (`stars`) FROM "LIKES_Person_Post.csv" (to='Post', from='Person', parallel=true);
COPY `LIKES` (`stars`) FROM "LIKES_Person_Big City.csv" (to='Big City', from='Person', parallel=true);
