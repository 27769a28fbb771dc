// Builds the addon whose disk fails on request, for tests of what an application sees then, and prints where it
// is. It shares the engine with the clone's addon, so only the bindings are compiled.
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
