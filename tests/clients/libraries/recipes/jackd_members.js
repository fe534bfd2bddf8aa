// jackd 4 over several members: goes on at the next one when the connection to one is lost.
//
// What was held is not held any more then, and somebody gets the job again: workers have to bear that.
// A put is made again, and its key keeps it from being a second job.

const { setTimeout: sleep } = require('node:timers/promises')
const { JackdClient } = require('jackd')

const CONNECT_MS = 1000
// Longer than any reserve waits. A frozen member is not noticed before.
const ANSWER_MS = 5000
// Between two members, when none takes connections.
const PAUSE_MS = 100

class Members {
  #previous = Promise.resolve()

  // Addresses are HOST:PORT. `prepare` is given each new client, to use and watch tubes.
  constructor (addresses, prepare) {
    Object.assign(this, { addresses: [...addresses], prepare, queue: new JackdClient({ autoconnect: false }) })
    this.queue.socket.destroy()
  }

  // What `work` gives for a client: called again with others until a member has answered, so it should
  // do nothing but talk to its client. Calls take turns, so that a key never reaches the put of another call.
  // So `work` must not wait for another call of this object, which would never get its turn.
  run (work) {
    const result = this.#previous.then(() => this.#repeat(work))
    this.#previous = result.catch(() => {})
    return result
  }

  async #repeat (work) {
    for (;;) {
      try {
        if (this.queue.socket.destroyed) await this.connect()
        return await unlessLost(this.queue, ANSWER_MS, work(this.queue))
      } catch (error) {
        if (!this.queue.socket.destroyed) throw error
        this.addresses.push(this.addresses.shift())
        await sleep(PAUSE_MS)
      }
    }
  }

  async put (payload, key, options) {
    // If jackd refused a payload after the key was sent, the next put would get that key.
    const text = typeof payload === 'object' ? JSON.stringify(payload) : `${payload}`
    if (!payload || !text) throw new Error('the payload is empty')
    // After a bad number, the server would read the body as a command, and each later call would get an earlier reply.
    for (const name of ['priority', 'delay', 'ttr']) {
      const number = String(options?.[name] || 0)
      if (!/^\d+$/.test(number) || number >= 2 ** 32) throw new Error(`${name} must be a whole number below 2^32`)
    }
    if (/[\r\n]/.test(key)) throw new Error('the key contains a line break')
    return this.run(async queue => {
      await queue.createCommandHandler(() => Buffer.from(`key ${key}\r\n`), [expectKeyed])()
      return queue.put(text, { ...options })
    })
  }

  async connect () {
    const [host, port] = this.addresses[0].split(':')
    // The library itself would reconnect only to the same address.
    const queue = this.queue = new JackdClient({ host, port: Number(port), autoconnect: false, autoReconnect: false })
    await unlessLost(queue, CONNECT_MS, queue.connect())
    await unlessLost(queue, ANSWER_MS, this.prepare(queue))
  }

  async quit () {
    await this.#previous
    await this.queue.quit()
  }
}

// By itself jackd leaves who waits for a reply waiting when the connection ends.
function unlessLost ({ socket }, ms, promise) {
  const timer = setTimeout(() => socket.destroy(), ms)
  const lost = new Promise((resolve, reject) => {
    const fail = () => reject(new Error('the connection was lost'))
    socket.once('close', fail)
    const forget = () => { clearTimeout(timer); socket.off('close', fail) }
    promise.then(forget, forget)
  })
  return Promise.race([promise, lost])
}

async function expectKeyed (reply) {
  const line = Buffer.from(reply).toString()
  if (line !== 'KEYED') throw new Error(line)
}

module.exports = { Members }
