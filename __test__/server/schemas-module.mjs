// The schemas of serve-schemas.test.ts.
import * as z from 'zod'

// biome-ignore lint/style/noDefaultExport: a server reads this export
export default {
  placed: z.object({ total: z.number().positive(), currency: z.string().default('EUR') }),
  paid: z.undefined(),
  noted: z.string().default('nothing'),
  doubled: z.number().transform((value) => value * 2),
  checked: z.number().refine((value) => value > 0),
  parsed: z.string().refine((text) => Promise.resolve(text).then((json) => JSON.parse(json))),
  registered: z.object({ name: z.string() }),
}

export const encrypted = ['registered']
