COPY `Person` (`id`,`name`,`zip`,`day`,`born`,`seen`,`zoned`,`wait`,`height`,`ok`,`tags`,`scores`,`uid`,`picture`,`address`) FROM "Person.parquet" (parallel=true);
COPY `Big City` (`name`) FROM "Big City.parquet" (parallel=true);
COPY `Post` (`id`,`the text`,`counts`,`grid`) FROM "Post.parquet" (parallel=true);
COPY `Nothing` (`id`) FROM "Nothing.parquet" (parallel=true);
COPY `KNOWS` (`since`) FROM "KNOWS_Person_Person.parquet" (to='Person', from='Person', parallel=true);
COPY `LIKES` (`stars`) FROM "LIKES_Person_Post.parquet" (to='Post', from='Person', parallel=true);
COPY `LIKES` (`stars`) FROM "LIKES_Person_Big City.parquet" (to='Big City', from='Person', parallel=true);
