// A producer or a worker that goes on at another member by the recipe for jackd.
//
// Usage: jackd_wandering.js put|work ADDRESS,..
//
// `put` puts each line of its input as a job, and repeats it when a member has it. `work` says of each
// job that it holds it, deletes it, and says so if the job was still there; it ends with the job `end`.

const assert = require('node:assert')
const readline = require('node:readline')
const { Members } = require('./recipes/jackd_members')

async function prepare (queue) {
  await queue.use('lasting')
  await queue.watch('lasting')
  await queue.ignore('default')
}

async function expectNoKeyAfterRefusal (members) {
  const [key, later] = [`refused-${process.pid}`, { delay: 600 }]
  for (const payload of ['', { id: 1n }, { toJSON () {} }, Symbol('job')]) await assert.rejects(members.put(payload, key))
  for (const options of [{ priority: Symbol('high') }, { delay: 'x' }, { ttr: -1 }, { ttr: 1.5 }, { priority: 2 ** 32 }]) {
    await assert.rejects(members.put('c', key, options), /whole number/)
  }
  await assert.rejects(members.put('c', `${key}\r\nx`), /line break/)
  const ids = [await members.run(queue => queue.put('a', later)), await members.put('b', key, later)]
  for (const id of ids) assert(await isDeleted(members, id))
}

async function put (members) {
  await expectNoKeyAfterRefusal(members)
  for await (const number of readline.createInterface({ input: process.stdin })) {
    // Overlapping puts with one key must make one job.
    await Promise.all([1, 2].map(() => members.put(number, number, { ttr: 5 })))
    process.stdout.write(`${number}\n`)
  }
}

async function work (members) {
  for (;;) {
    const { id, payload } = await reserved(members)
    if (payload === 'end') return await isDeleted(members, id)
    process.stdout.write(`held ${payload} ${id}\n`)
    if (await isDeleted(members, id)) process.stdout.write(`deleted ${payload} ${id}\n`)
  }
}

async function reserved (members) {
  for (;;) {
    try {
      return await members.run(queue => queue.reserveWithTimeout(2))
    } catch (error) {
      if (error.message !== 'TIMED_OUT') throw error
    }
  }
}

async function isDeleted (members, id) {
  try {
    await members.run(queue => queue.delete(id))
    return true
  } catch (error) {
    // The connection that held it is lost, or it was deleted and the reply was lost.
    if (error.message !== 'NOT_FOUND') throw error
    return false
  }
}

async function main (role, addresses) {
  const members = new Members(addresses.split(','), prepare)
  await { put, work }[role](members)
  await members.quit()
}

process.exitCode = 1
main(...process.argv.slice(2)).then(() => { process.exitCode = 0 })
