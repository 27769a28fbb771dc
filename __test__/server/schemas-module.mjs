// The schemas of serve-schemas.test.ts.
import * as z from 'zod'

// biome-ignore lint/style/noDefaultExport: a server reads this export
export default {
  placed: z.object({ total: z.number().positive(), currency: z.string().default('EUR') }),
  paid: z.undefined(),
  noted: z.string().default('nothing'),
  doubled: z.number().transform((value) => value * 2),
  checked: z.number().refine((value) => value > 0),
  // Before version 4.7, zod itself drops the first promise of an asynchronous check.
  parsed: z.string().refine((text) => {
    const check = () => Promise.resolve(text).then((json) => JSON.parse(json))
    void check()
    return check()
  }),
  registered: z.object({ name: z.string() }),
}

export const encrypted = ['registered']
