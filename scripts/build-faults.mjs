// @ts-check
// Builds a variant of the addon in which tests can inject disk errors and simulate time, and prints its path. It reuses
// the engine that was compiled for the clone's addon, so only the bindings are compiled.
import { buildAddon } from './napi.mjs'
import { fail, targetFolder } from './run.mjs'

/** Resolves with the addon's path. */
export async function buildFaultsAddon() {
  const addon = `${targetFolder}/quick/tetralog.faults.node`
  const args = ['--features', 'faults', '--', '--quiet']
  for (const check of ['debug-assertions', 'overflow-checks'])
    args.push('--config', `profile.quick.package.tetralog-node.${check}=true`)
  if (!(await buildAddon(addon, 'quick', args))) fail('The addon with faults was not built.')
  return addon
}

if (import.meta.main) console.log(await buildFaultsAddon())
