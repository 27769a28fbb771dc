// A server in a process of its own. It answers each message with the processor time of all its threads.
import { Store } from '../../index.js'

const store = await Store.open(process.argv[2] as string)
const { url } = await store.serve({ host: '127.0.0.1', port: 0, anonymous: true })
process.on('message', () => process.send?.(process.cpuUsage()))
process.on('disconnect', () => void store.close())
process.send?.(url)
