// The servers that a client can connect to and their IP addresses, in the order in which it tries them.

import type { LookupAddress } from 'node:dns'
import type { LookupFunction } from 'node:net'
import { getBuiltinModule, platform, setImmediate } from '../../core/loop/platform.js'
import type { ClusterStats } from '../../types/index.js'
import { isServerUrl } from './address.js'

/**
 * How long an unreachable node is kept, in case it is restarting. After that, its address may belong to someone else.
 */
const FORGET_MS = 3_600_000

/** The target of one connection attempt. */
export interface Endpoint {
  readonly url: URL
  /** At most one address of each IP family. Node.js chooses between them, so a broken IPv6 route causes no timeout. */
  readonly addresses: readonly LookupAddress[]
}

const keyOf = ({ url, addresses }: Endpoint): string =>
  `${url.href} ${addresses.map(({ address }) => address)}`

export class Endpoints {
  readonly #given: readonly string[]
  /** Maps each URL to the addresses that its host name last resolved to. */
  #known: Map<string, readonly LookupAddress[]>
  #current: Endpoint | undefined

  constructor(urls: readonly URL[]) {
    this.#given = urls.map(({ href }) => href)
    this.#known = new Map(this.#given.map((href) => [href, []]))
  }

  get urls(): URL[] {
    return [...this.#known.keys()].map((href) => new URL(href))
  }

  get hasAlternatives(): boolean {
    return this.#known.size > 1 || [...this.#known.values()].some((all) => pairsOf(all).length > 1)
  }

  isCurrent(endpoint: Endpoint): boolean {
    return this.#current !== undefined && keyOf(endpoint) === keyOf(this.#current)
  }

  /** Resolves a URL's host name again. New addresses come first, and the others keep their order. */
  async resolve(url: URL): Promise<Endpoint[]> {
    const found = await addressesOf(url)
    const before = this.#known.get(url.href)?.map(({ address }) => address)
    if (before !== undefined) {
      found.sort((one, other) => before.indexOf(one.address) - before.indexOf(other.address))
      this.#known.set(url.href, found)
    }
    return pairsOf(found).map((addresses) => ({ url, addresses }))
  }

  /** Records a successful connection. Its endpoint moves to the end, so that others are tried first when it is lost. */
  use(endpoint: Endpoint): void {
    this.#current = endpoint
    this.#rotate(endpoint, 1)
  }

  prefer(endpoint: Endpoint): void {
    this.#rotate(endpoint, 0)
  }

  #rotate({ url, addresses }: Endpoint, past: 0 | 1): void {
    const rotated = <T>(all: readonly T[], isIt: (one: T) => boolean): T[] => {
      const at = Math.max(all.findIndex(isIt) + past, 0)
      return [...all.slice(at), ...all.slice(0, at)]
    }
    const own = familiesOf(this.#known.get(url.href) ?? []).flatMap((family) =>
      rotated(family, (one) => addresses.some(({ address }) => address === one.address)),
    )
    this.#known.set(url.href, own)
    this.#known = new Map(rotated([...this.#known], ([href]) => href === url.href))
  }

  /** Replaces the discovered URLs with those that the connected node reports. The configured URLs are always kept. */
  learn({ node, nodes }: Pick<ClusterStats, 'node' | 'nodes'>): void {
    const current = (this.#current as Endpoint).url
    const time = nodes.find(({ id }) => id === node)?.reportedAt ?? 0
    // Order: other live nodes (0), the connected node (1), unreachable nodes (2).
    const ranks = new Map<string, number>()
    for (const { id, url = '', away, reportedAt } of nodes) {
      if (!isServerUrl(url) || !URL.canParse(url) || (away && time - reportedAt > FORGET_MS))
        continue
      const { href, protocol } = new URL(url)
      if (current.protocol === 'https:' && protocol !== 'https:') continue
      // A recreated node has the same URL as the dead one that it replaces, and the live one counts.
      if (!away || !ranks.has(href)) ranks.set(href, away ? 2 : Number(id === node))
    }
    ranks.set(current.href, 1)
    const hrefs = [...new Set([...this.#known.keys(), ...ranks.keys()])]
      .filter((href) => ranks.has(href) || this.#given.includes(href))
      .sort((one, other) => (ranks.get(one) ?? 0) - (ranks.get(other) ?? 0))
    this.#known = new Map(hrefs.map((href) => [href, this.#known.get(href) ?? []]))
  }
}

/** Resolves a host name as net.connect() would. */
function addressesOf({ hostname }: URL): Promise<LookupAddress[]> {
  const dns = getBuiltinModule('node:dns')
  const hints = platform === 'win32' ? 0 : dns.ADDRCONFIG
  return new Promise((resolve, reject) => {
    dns.lookup(hostname.replace(/^\[|\]$/g, ''), { all: true, hints }, (error, found) => {
      if (error || found.length === 0) reject(error ?? new Error('its name has no address'))
      else resolve([...new Map(found.map((one) => [one.address, one])).values()])
    })
  })
}

const familiesOf = (all: readonly LookupAddress[]): LookupAddress[][] =>
  [...new Set(all.map(({ family }) => family))].map((family) =>
    all.filter((one) => one.family === family),
  )

/** Pairs up IPv4 and IPv6 addresses. A pair counts as one machine, as it does for localhost. */
function pairsOf(all: readonly LookupAddress[]): LookupAddress[][] {
  const families = familiesOf(all)
  const length = Math.max(0, ...families.map((family) => family.length))
  return Array.from({ length }, (_, nth) =>
    families.map((family) => family[nth % family.length] as LookupAddress),
  )
}

/** Returns a DNS lookup that sends a socket to this endpoint. The URL keeps its host name, which TLS verifies. */
export function lookupOf({ addresses }: Endpoint): LookupFunction {
  const { address, family } = addresses[0] as LookupAddress
  return (_name, { all }, answer) =>
    setImmediate(() => (all ? answer(null, [...addresses]) : answer(null, address, family)))
}
