// The values of the JavaScript driver as JSON and back: the forms that wire.py describes.
// Also used in a browser, so nothing of Node.js is needed here; `neo4j` is the driver.

function bits (value) {
  if (Number.isNaN(value)) return '7ff8000000000000'
  const view = new DataView(new ArrayBuffer(8))
  view.setFloat64(0, value)
  return view.getBigUint64(0).toString(16).padStart(16, '0')
}

function fromBits (text) {
  const view = new DataView(new ArrayBuffer(8))
  view.setBigUint64(0, BigInt('0x' + text))
  return view.getFloat64(0)
}

function mapped (object, change) {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]))
}

export class Wire {
  constructor (neo4j) {
    this.neo4j = neo4j
    this.encode = this.encode.bind(this)
    this.decode = this.decode.bind(this)
  }

  encode (value) {
    const { neo4j, encode } = this
    if (value === null || typeof value === 'boolean' || typeof value === 'string') return value
    if (typeof value === 'number') return { float: bits(value) }
    if (neo4j.isInt(value)) return { integer: value.toString() }
    if (Array.isArray(value)) return value.map(encode)
    if (value instanceof Int8Array) {
      const hex = Array.from(value, byte => (byte & 0xff).toString(16).padStart(2, '0'))
      return { bytes: hex.join('') }
    }
    return this.temporal(value) ?? this.entity(value) ?? { map: mapped(value, encode) }
  }

  temporal (value) {
    const { neo4j } = this
    const day = () => [value.year, value.month, value.day].map(Number)
    const clock = () => [value.hour, value.minute, value.second, value.nanosecond].map(Number)
    if (neo4j.isDate(value)) return { date: day() }
    if (neo4j.isLocalTime(value)) return { local_time: clock() }
    if (neo4j.isTime(value)) return { time: [...clock(), Number(value.timeZoneOffsetSeconds)] }
    if (neo4j.isLocalDateTime(value)) return { local_datetime: [...day(), ...clock()] }
    if (neo4j.isDateTime(value)) {
      const zone = value.timeZoneId ?? Number(value.timeZoneOffsetSeconds)
      return { datetime: [...day(), ...clock(), zone] }
    }
    if (neo4j.isDuration(value)) {
      return { duration: [value.months, value.days, value.seconds, value.nanoseconds].map(String) }
    }
    if (neo4j.isPoint(value)) {
      const ordinates = [value.x, value.y, value.z].filter(each => each !== undefined)
      return { point: [Number(value.srid), ...ordinates.map(bits)] }
    }
  }

  entity (value) {
    const { neo4j, encode } = this
    if (neo4j.isNode(value)) {
      return { node: [value.elementId, [...value.labels].sort(), mapped(value.properties, encode)] }
    }
    if (neo4j.isRelationship(value)) {
      const ends = [value.startNodeElementId, value.endNodeElementId]
      const properties = mapped(value.properties, encode)
      return { relationship: [value.elementId, value.type, ...ends, properties] }
    }
    if (neo4j.isPath(value)) {
      const steps = value.segments.flatMap(each => [each.relationship, each.end])
      return { path: [value.start, ...steps].map(encode) }
    }
    if (neo4j.isVector?.(value)) {
      const items = Array.from(value.asTypedArray())
      const whole = value.getType().startsWith('INT')
      const coded = items.map(item => whole ? { integer: String(item) } : { float: bits(item) })
      return { vector: [value.getType(), ...coded] }
    }
    if (neo4j.isUUID?.(value)) return { uuid: value.toString() }
  }

  decode (form) {
    if (Array.isArray(form)) return form.map(this.decode)
    if (form === null || typeof form !== 'object') return form
    const [[kind, value]] = Object.entries(form)
    return this.make(kind, value)
  }

  make (kind, value) {
    const { neo4j, decode } = this
    const { types } = neo4j
    switch (kind) {
      case 'integer': return neo4j.int(value)
      case 'float': return fromBits(value)
      case 'map': return mapped(value, decode)
      case 'bytes': return new Int8Array((value.match(/../g) ?? []).map(hex => parseInt(hex, 16)))
      case 'date': return new types.Date(...value)
      case 'local_time': return new types.LocalTime(...value)
      case 'time': return new types.Time(...value)
      case 'local_datetime': return new types.LocalDateTime(...value)
      case 'datetime': {
        const zone = value[7]
        const [offset, name] = typeof zone === 'string' ? [undefined, zone] : [zone, undefined]
        return new types.DateTime(...value.slice(0, 7), offset, name)
      }
      case 'duration': return new types.Duration(...value.map(text => neo4j.int(text)))
      case 'point': return new types.Point(neo4j.int(value[0]), ...value.slice(1).map(fromBits))
      case 'vector': return neo4j.vector(vectorItems(value[0], value.slice(1).map(decode)))
      case 'uuid': return neo4j.uuid(value)
    }
    throw new Error(`no value for ${kind}`)
  }
}

const ARRAYS = {
  INT8: Int8Array,
  INT16: Int16Array,
  INT32: Int32Array,
  INT64: BigInt64Array,
  FLOAT32: Float32Array,
  FLOAT64: Float64Array
}

function vectorItems (type, items) {
  return ARRAYS[type].from(items, item => type === 'INT64' ? item.toBigInt() : Number(item))
}
