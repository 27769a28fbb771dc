// The project of `npx vitest bench`. Its paths are relative to the repository's root.
import { defineConfig } from 'vitest/config'

// biome-ignore lint/style/noDefaultExport: Vitest requires one.
export default defineConfig({
  test: {
    name: 'api',
    include: [],
    benchmark: { include: ['benchmark/api/*.bench.ts'] },
    globalSetup: 'benchmark/api/global-setup.ts',
    // Node.js loads the bundle itself, as it does for users. Vite's loader would rewrite it.
    server: { deps: { external: [/\/dist\/index\.js$/] } },
    testTimeout: 300_000,
  },
})
