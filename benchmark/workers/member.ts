// A worker process: of a Tetralog server, or of graphile-worker.
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from 'tetralog'
import { installedPackage } from '../contenders/install.js'
import { obey } from '../link/processes.js'
import { touch } from '../measurements/sink.js'

interface Graphile {
  run(options: object): Promise<{ stop(): Promise<void> }>
  readonly Logger: new (factory: () => () => void) => object
}

/** The settings with which graphile-worker fetches and completes jobs in batches. */
const BATCHES = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 }

let stop = async (): Promise<void> => {}
let handled = 0

function handle(payload: unknown): void {
  touch((payload as { n: number }).n)
  handled++
}

const orders = {
  async tetralog(url: string, concurrency: number, waitMs: number) {
    const store = await Store.connect(url)
    stop = () => store.close()
    await store.consume(
      'jobs',
      { fact: 'job' },
      ({ payload }) => (waitMs > 0 ? sleep(waitMs, payload).then(handle) : handle(payload)),
      { from: 'start', distribute: true, concurrency },
    )
  },
  async graphile(connectionString: string, concurrency: number, isBatched: boolean) {
    const { run, Logger } = installedPackage('graphile-worker') as Graphile
    const runner = await run({
      connectionString,
      concurrency,
      logger: new Logger(() => () => {}),
      taskList: { job: handle },
      preset: { worker: isBatched ? BATCHES : {} },
    })
    stop = () => runner.stop()
  },
  handled: () => handled,
  async stop() {
    await stop()
    handled = 0
  },
}

export type Orders = typeof orders

obey(orders)
