CREATE NODE TABLE `Person` (`id` INT64,`name` STRING,`zip` STRING,`day` STRING,`born` DATE,`seen` TIMESTAMP,`zoned` TIMESTAMP_TZ,`wait` INTERVAL,`height` DOUBLE,`ok` BOOL,`tags` STRING[],`scores` INT32[],`uid` UUID,`picture` BLOB,`address` STRUCT(city STRING, no INT64), PRIMARY KEY(`id`));
CREATE NODE TABLE `Big City` (`name` STRING, PRIMARY KEY(`name`));
CREATE NODE TABLE `Post` (`id` SERIAL,`the text` STRING,`counts` MAP(STRING, INT64),`grid` INT64[][], PRIMARY KEY(`id`));
CREATE NODE TABLE `Nothing` (`id` INT64, PRIMARY KEY(`id`));
CREATE REL TABLE `KNOWS` (FROM `Person` TO `Person`, `since` INT16,MANY_MANY);
CREATE REL TABLE `LIKES` (FROM `Person` TO `Post`, FROM `Person` TO `Big City`, `stars` INT8,MANY_MANY);
DROP SEQUENCE IF EXISTS `Post_id_serial`;
CREATE SEQUENCE IF NOT EXISTS `Post_id_serial` START 1 INCREMENT 1 MINVALUE 0 MAXVALUE 9223372036854775807 NO CYCLE;
RETURN nextval('Post_id_serial');
