// Runs lanes, and reads their histories. Each operation is recorded before its call and after it, so a lane outlives the
// process that runs it: the next one replays the record, and repeats the operation that was under way.
import { join } from 'node:path'
import { randomOf } from '../remote/random.mjs'
import { PLAINTEXT } from './domain.mjs'
import { EMPTY } from './model.mjs'
import { readNotes, writeNote } from './notes.mjs'
import { OPERATIONS } from './operations.mjs'
import { READINGS } from './readings.mjs'

const ALL = { ...OPERATIONS, ...READINGS }
const WEIGHTED = Object.entries(ALL).flatMap(([kind, { weight }]) => Array(weight).fill(kind))

const pathOf = (notes, name) => join(notes, `lane-${name.replace('/', '-')}`)

function nextState(state, { kind, args }, outcome) {
  const next = ALL[kind].apply(state, args, outcome)
  // Only the latest operation can be undone.
  return next.undo === state.undo ? { ...next, undo: undefined } : next
}

/** `states[n]` is the state after n operations. The last of `steps` may lack `endedAt`. */
export function historyOf(notes, name) {
  const [states, steps] = [[EMPTY], []]
  for (const { is, at, kind, args, outcome } of readNotes(pathOf(notes, name))) {
    if (is === 'begun') steps.push({ kind, args, begunAt: at })
    else {
      steps.at(-1).endedAt = at
      states.push(nextState(states.at(-1), steps.at(-1), outcome))
    }
  }
  return { name, states, steps }
}

/** Returns the function that makes the lane's next operation. `calls` has the stores and routes that it may use. */
export function resumeLane(notes, name, seed, calls) {
  const { states, steps } = historyOf(notes, name)
  let [state, step] = [states.at(-1), states.length - 1]
  let operation = steps[step]

  function laneFor(purpose) {
    const random = randomOf(
      seed * 7919 + Number(name.split('/')[1]) * 1_000_003 + step * 2 + purpose,
    )
    return { ...calls, name, step, random, pick: (all) => all[random(all.length)] }
  }

  function draw() {
    const lane = laneFor(0)
    for (;;) {
      const kind = lane.pick(WEIGHTED)
      const args = ALL[kind].draw(state, lane)
      if (args !== undefined) return { kind, args }
    }
  }

  function begin(next) {
    operation = next
    writeNote(pathOf(notes, name), 'begun', operation)
  }

  /** If it rejects, the next call repeats the same operation. */
  async function next() {
    if (operation === undefined) begin(draw())
    try {
      const outcome = await ALL[operation.kind].run(operation.args, laneFor(1), state)
      writeNote(pathOf(notes, name), 'ended', { outcome })
      ;[state, operation] = [nextState(state, operation, outcome), undefined]
      step++
    } catch (error) {
      error.operation = `${name}, step ${step}: ${JSON.stringify(operation).replaceAll(PLAINTEXT, '')}`
      throw error
    }
  }

  return {
    get isUnfinished() {
      return operation !== undefined
    },
    next,
    /** Raises the limits of the lane's retention rules, so that they hide nothing more. */
    async stopExpiry(despiteOutages) {
      for (const fact of Object.keys(state.rules)) {
        begin({ kind: 'setRule', args: { fact, maxCount: 1_000_000 } })
        await despiteOutages(next)
      }
    },
  }
}
