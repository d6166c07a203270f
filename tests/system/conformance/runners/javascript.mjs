// Runs scenarios with the JavaScript driver that is found by NODE_PATH: one a line in, its
// observations a line out.

import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'

import { play } from './scenario.mjs'

const neo4j = createRequire(import.meta.url)('neo4j-driver')

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await play(neo4j, JSON.parse(line))))
}
