#!/usr/bin/env node
// The `tetralog` command, with which operators inspect, copy, repair and serve a store without writing a program.
//
// Each file in commands/ declares a command: its arguments, options, help text and `run()`. The argument parser, the help, the
// shell completions and docs/reference/commands.md are all generated from these declarations. run.ts picks the command,
// stores.ts opens its store (a directory or a server), and terminal.ts prints tables for people or JSON for programs.
import process from 'node:process'
import { Interrupted, run } from './run.js'

const stop = new AbortController()
// The first signal stops the command cleanly. A second one of the same kind has no listener, so it kills the process.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => stop.abort(new Interrupted(signal)))
}
process.exitCode = await run(process.argv.slice(2), process, stop)
