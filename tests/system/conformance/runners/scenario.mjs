// Plays scenarios with the official JavaScript driver, in Node.js or in a browser. README.md beside
// this file says what each step does.

import { Wire } from './wire.mjs'

const RETRY_MS = 15000

class ApplicationError extends Error {}

class Player {
  constructor (neo4j, { url, auth, options }) {
    this.neo4j = neo4j
    this.wire = new Wire(neo4j)
    const token = auth === null ? undefined : neo4j.auth.basic(...auth)
    const settings = { maxTransactionRetryTime: RETRY_MS, connectionTimeout: 10000 }
    if (options.user_agent !== undefined) settings.userAgent = options.user_agent
    if (options.pool_size !== undefined) settings.maxConnectionPoolSize = options.pool_size
    this.driver = neo4j.driver(url, token, settings)
    this.sessions = new Map()
    this.transactions = new Map()
    this.results = new Map()
  }

  async close () {
    for (const session of this.sessions.values()) await session.close()
    await this.driver.close()
  }

  of (name) {
    if (!this.sessions.has(name)) this.sessions.set(name, this.driver.session())
    return this.sessions.get(name)
  }

  async connect () {
    await this.driver.verifyConnectivity()
  }

  async session ({ session, database, access, fetch, after, bookmarks, auth, impersonate }) {
    const options = { defaultAccessMode: access ?? 'WRITE' }
    if (database !== undefined) options.database = database
    if (fetch !== undefined) options.fetchSize = fetch
    if (after !== undefined) options.bookmarks = this.of(after).lastBookmarks()
    if (bookmarks !== undefined) options.bookmarks = bookmarks
    if (auth !== undefined) options.auth = this.neo4j.auth.basic(...auth)
    if (impersonate !== undefined) options.impersonatedUser = impersonate
    await this.sessions.get(session)?.close()
    this.sessions.set(session, this.driver.session(options))
  }

  async close_session ({ session }) {
    await this.sessions.get(session).close()
    this.sessions.delete(session)
    this.transactions.delete(session)
  }

  bookmarks ({ session }) {
    return { count: this.of(session).lastBookmarks().length }
  }

  start ({ query, parameters, session, timeout_ms: timeout, metadata }) {
    const values = this.wire.decode(parameters)
    const transaction = this.transactions.get(session)
    if (transaction !== undefined) return transaction.run(query, values)
    return this.of(session).run(query, values, this.settings(timeout, metadata))
  }

  settings (timeout, metadata) {
    const settings = {}
    if (timeout !== undefined) settings.timeout = timeout
    if (metadata !== undefined) settings.metadata = this.wire.decode(metadata)
    return settings
  }

  async run (step) {
    const result = this.start(step)
    const keys = await result.keys()
    const { records, summary } = await result
    return { keys, rows: this.rows(records), ...describe(summary) }
  }

  async execute ({ query, parameters, access, database }) {
    const settings = { routing: access ?? 'WRITE', database }
    const values = this.wire.decode(parameters)
    const { records } = await this.driver.executeQuery(query, values, settings)
    return { rows: this.rows(records) }
  }

  async count (step) {
    let records = 0
    let sum = this.neo4j.int(0)
    for await (const record of this.start(step)) {
      records += 1
      sum = sum.add(record.get(0))
    }
    return { records, sum: this.wire.encode(sum) }
  }

  async open (step) {
    const iterator = this.start(step)[Symbol.asyncIterator]()
    await iterator.peek() // not keys(), which reads on and so may meet a later row's error
    this.results.set(step.result, iterator)
  }

  async take ({ result, count }) {
    const records = []
    while (records.length < count) {
      const { done, value } = await this.results.get(result).next()
      if (done) break
      records.push(value)
    }
    return { rows: this.rows(records) }
  }

  async consume ({ result }) {
    const { value } = await this.results.get(result).return()
    return describe(value)
  }

  async begin ({ session, timeout_ms: timeout, metadata }) {
    const transaction = await this.of(session).beginTransaction(this.settings(timeout, metadata))
    this.transactions.set(session, transaction)
  }

  async commit ({ session }) {
    await this.end(session).commit()
  }

  async rollback ({ session }) {
    await this.end(session).rollback()
  }

  end (session) {
    const transaction = this.transactions.get(session)
    this.transactions.delete(session)
    return transaction
  }

  async pause ({ file }) {
    const { existsSync, writeFileSync } = await import('node:fs')
    writeFileSync(file + '.here', '')
    while (!existsSync(file + '.go')) await new Promise(resolve => setTimeout(resolve, 5))
  }

  async managed ({ queries, session, access, interfere, pause, metadata, fail }) {
    let attempts = 0
    const work = async transaction => {
      attempts += 1
      let records = []
      for (const [query, parameters] of queries) {
        records = (await transaction.run(query, this.wire.decode(parameters))).records
      }
      if (interfere !== undefined && attempts === 1) await this.of('interfering').run(interfere)
      if (pause !== undefined && attempts === 1) await this.pause({ file: pause })
      if (fail) throw new ApplicationError()
      return this.rows(records)
    }
    const opened = this.of(session)
    const settings = this.settings(undefined, metadata)
    const rows = await (access === 'READ'
      ? opened.executeRead(work, settings)
      : opened.executeWrite(work, settings))
    return { rows, attempts }
  }

  rows (records) {
    return records.map(record => record.keys.map(key => this.wire.encode(record.get(key))))
  }
}

function describe (summary) {
  const counters = { ...summary.counters.updates() }
  counters.systemUpdates = summary.counters.systemUpdates()
  const named = Object.entries(counters).filter(([, count]) => count > 0)
  const snake = name => name.replace(/[A-Z]/g, letter => '_' + letter.toLowerCase())
  const { protocolVersion: version, agent } = summary.server
  return {
    counters: Object.fromEntries(named.map(([name, count]) => [snake(name), count])),
    type: summary.queryType,
    database: summary.database.name,
    agent,
    protocol: typeof version === 'number' ? version.toFixed(1) : `${version.major}.${version.minor}`,
    timed: Number(summary.resultAvailableAfter) >= 0 && Number(summary.resultConsumedAfter) >= 0,
    plan: summary.plan ? summary.plan.operatorType : null,
    profile: summary.profile ? summary.profile.operatorType : null,
    notifications: (summary.notifications ?? []).map(each => each.code)
  }
}

// What each step gave; an error is an observation like any other.
export async function play (neo4j, scenario) {
  const player = new Player(neo4j, scenario)
  const seen = []
  for (const { do: name, ...step } of scenario.steps) {
    try {
      seen.push(await player[name](step) ?? {})
    } catch (error) {
      const known = error.code !== undefined && error.code !== 'N/A'
      seen.push({ error: known ? error.code : error.constructor.name, message: error.message })
    }
  }
  await player.close().catch(() => {})
  return seen
}
