// The part of ioredis that the rows use.
import type { StreamEntry } from '../../commands/redis.js'

type Word = string | number

export interface Redis {
  on(event: 'message', listener: (channel: string, text: string) => void): unknown
  subscribe(...channels: string[]): Promise<unknown>
  multi(commands: Word[][]): { exec(): Promise<unknown> }
  xadd(...words: Word[]): Promise<unknown>
  xgroup(...words: Word[]): Promise<unknown>
  xreadgroup(...words: Word[]): Promise<[[key: string, entries: StreamEntry[]]]>
  xack(...words: Word[]): Promise<number>
  disconnect(): void
}

export type RedisClass = new (options: object) => Redis
