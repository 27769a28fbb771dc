// Parses the output of `git log -z --raw --numstat` as it arrives. File names are bytes in any
// encoding, so only fields that are known to be text are decoded.

/** The format in which `git log` prints each commit, before its files. */
export const logFormat = 'commit %H%x00%P%x00%ct%x00%an%x00%ae%x00%s'
const headerFields = 6

export interface Change {
  /** The letter of git for the change, as A, M, D, R, C or T. */
  readonly status: string
  /** The raw path, with one character for each byte. For a rename it is the new one. */
  readonly path: string
  /** The raw path that it was renamed or copied from. */
  readonly from?: string
  /** Numbers of lines. Both are left out if the file is binary. */
  readonly added?: number
  readonly deleted?: number
}

export interface Commit {
  readonly hash: string
  readonly parents: readonly string[]
  /** Seconds since 1970, by the committer's clock. */
  readonly time: number
  readonly author: string
  readonly email: string
  readonly subject: string
  readonly changes: readonly Change[]
}

type LineCounts = Pick<Change, 'added' | 'deleted'>
type Entry = Pick<Change, 'status' | 'path' | 'from'>

const newline = 0x0a
const colon = 0x3a
const letterC = 0x63

export class LogParser {
  #rest: Buffer = Buffer.alloc(0)
  #header: string[] = []
  #entries: Entry[] = []
  #counts = new Map<string, LineCounts>()
  #paths: string[] = []
  #pathsAwaited = 0
  #onPaths: (paths: readonly string[]) => void = () => undefined
  #finished: Commit[] = []

  /** Takes the next output, and returns the commits that are complete with it. */
  push(chunk: Buffer): Commit[] {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk])
    let start = 0
    for (let end = bytes.indexOf(0); end !== -1; end = bytes.indexOf(0, start)) {
      this.#take(bytes.subarray(start, end))
      start = end + 1
    }
    this.#rest = bytes.subarray(start)
    return this.#finished.splice(0)
  }

  /** Returns the last commit, after the end of the output. */
  end(): Commit[] {
    const isCut = this.#rest.length > 0 || this.#pathsAwaited > 0
    if (isCut || this.#header.length % headerFields !== 0) {
      throw new Error('The output of git log ended in the middle of a commit.')
    }
    this.#finishCommit()
    return this.#finished.splice(0)
  }

  #take(token: Buffer): void {
    if (this.#pathsAwaited > 0) this.#takePath(token)
    else if (this.#header.length % headerFields !== 0) this.#header.push(token.toString('utf8'))
    else this.#takeLine(token[0] === newline ? token.subarray(1) : token)
  }

  #takeLine(line: Buffer): void {
    if (line.length === 0) return
    if (line[0] === colon) this.#takeRaw(line.toString('latin1'))
    else if (line[0] === letterC) this.#takeCommit(line.toString('latin1'))
    else this.#takeCounts(line.toString('latin1'))
  }

  #takeCommit(line: string): void {
    this.#finishCommit()
    this.#header = [line.slice('commit '.length)]
  }

  /** Parses `:mode mode hash hash status`. For a merge there is a colon, mode, hash and letter for each parent. */
  #takeRaw(line: string): void {
    const letters = line.slice(line.lastIndexOf(' ') + 1)
    const isMerge = line[1] === ':'
    const status = isMerge ? statusOfMerge(letters) : letters.slice(0, 1)
    const hasSource = !isMerge && (status === 'R' || status === 'C')
    this.#await(hasSource ? 2 : 1, ([first = '', second]) => {
      this.#entries.push(
        second === undefined ? { status, path: first } : { status, path: second, from: first },
      )
    })
  }

  /** Parses `added TAB deleted TAB path`. For a rename the path is empty, and both paths follow on their own. */
  #takeCounts(line: string): void {
    const found = /^(\d+|-)\t(\d+|-)\t/.exec(line)
    if (!found) throw new Error(`The output of git log cannot be understood: ${line}`)
    const [prefix, added, deleted] = found
    const counts = added === '-' ? {} : { added: Number(added), deleted: Number(deleted) }
    const path = line.slice(prefix.length)
    if (path === '') this.#await(2, ([, to = '']) => this.#counts.set(to, counts))
    else this.#counts.set(path, counts)
  }

  #await(count: number, onPaths: (paths: readonly string[]) => void): void {
    this.#paths = []
    this.#pathsAwaited = count
    this.#onPaths = onPaths
  }

  #takePath(token: Buffer): void {
    this.#paths.push(token.toString('latin1'))
    this.#pathsAwaited -= 1
    if (this.#pathsAwaited === 0) this.#onPaths(this.#paths)
  }

  #finishCommit(): void {
    if (this.#header.length === 0) return
    const [hash = '', parents = '', time = '', author = '', email = '', subject = ''] = this.#header
    this.#finished.push({
      ...{ hash, author, email, subject },
      parents: parents === '' ? [] : parents.split(' '),
      time: Number.isFinite(Number(time)) ? Number(time) : 0,
      changes: this.#entries.map((entry) => ({ ...entry, ...this.#counts.get(entry.path) })),
    })
    this.#header = []
    this.#entries = []
    this.#counts = new Map()
  }
}

/**
 * Returns the status of a file. A merge has a letter for each parent, which becomes one letter if all are the same.
 */
function statusOfMerge(letters: string): string {
  const [first = 'M'] = letters
  return [...letters].every((letter) => letter === first) ? first : 'M'
}
