// Runs real programs with the settings that the pages show.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { hasOpenssl } from '../helpers/openssl.js'
import { temporaryFolder } from '../helpers/stores.js'
import { certificate, isInstalled } from './servers.js'

export const page = (name: string) =>
  readFileSync(new URL(`../../docs/${name}`, import.meta.url), 'utf8')

export function blocks(name: string, language: string): string {
  const found = page(name).matchAll(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'gm'))
  return [...found].map(([, source]) => source).join('')
}

export function untilTestEnds<C extends ChildProcess>(child: C): C {
  const ended = once(child, 'exit')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await ended
  })
  return child
}

export const hasNginx = isInstalled('nginx') && hasOpenssl

/** Starts nginx before the server at a port. Returns the file with its certificate, which is for `localhost`. */
export function startNginx(listen: string, port: number): string {
  const [folder, { cert, key }] = [temporaryFolder(), certificate()]
  const site = blocks('reference/proxies.md', 'nginx')
    .replaceAll(':2113', `:${port}`)
    .replace('listen 443', `listen ${listen}`)
    .replace('/etc/tetralog/fullchain.pem', cert)
    .replace('/etc/tetralog/privkey.pem', key)
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
    .map((name) => `${name}_temp_path ${join(folder, name)};`)
    .join('\n')
  const config = join(folder, 'nginx.conf')
  writeFileSync(
    config,
    `daemon off; master_process off; pid ${folder}/pid; error_log stderr;
    events {} http { access_log off; ${paths} ${site} }`,
  )
  untilTestEnds(spawn('nginx', ['-c', config, '-p', folder], { stdio: 'ignore' }))
  return cert
}
