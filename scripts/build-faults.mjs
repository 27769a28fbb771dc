// Builds a variant of the addon in which tests can inject disk errors, and prints its path. It reuses the engine that was
// compiled for the clone's addon, so only the bindings are compiled.
import { installAddon } from './build.mjs'
import { libraryOf } from './platforms/list.mjs'
import { fail, run, targetFolder } from './run.mjs'

const addon = `${targetFolder}/quick/tetralog.faults.node`

const args = ['build', '-q', '-p', 'tetralog-node', '--profile', 'quick', '--features', 'faults']
for (const check of ['debug-assertions', 'overflow-checks'])
  args.push('--config', `profile.quick.package.tetralog-node.${check}=true`)
if ((await run('cargo', args)) !== 0) fail('The addon with faults was not built.')
installAddon(`${targetFolder}/quick/${libraryOf(process.platform)}`, addon)
console.log(addon)
