// Builds the addon whose disk fails on request, for tests of what an application sees then, and prints where it
// is. In the profile of the tests, so that of what they have built only the bindings are built again.
import { installAddon } from './build.mjs'
import { libraryOf } from './platforms/list.mjs'
import { fail, run, targetFolder } from './run.mjs'

const addon = `${targetFolder}/debug/tetralog.faults.node`

const args = ['build', '-q', '-p', 'tetralog-node', '--features', 'faults']
if ((await run('cargo', args)) !== 0) fail('The addon with faults was not built.')
installAddon(`${targetFolder}/debug/${libraryOf(process.platform)}`, addon)
console.log(addon)
