// The schemas of the simulation, for its stores and its servers. Redaction can remove any member, so most are optional.
import * as z from 'zod'

const anything = z.unknown()
const text = z.string().optional()

// biome-ignore lint/style/noDefaultExport: a server reads this export
export default {
  // The default makes the schema change every payload, which must not round the long number beside it.
  registered: z
    .object({ number: z.number(), name: text, plan: z.string().default('free') })
    .optional(),
  moved: z.object({ floor: z.number(), address: text }).optional(),
  mailed: z.object({ before: z.number() }).optional(),
  deposited: z.object({ before: z.number(), cents: z.number() }),
  sampled: z.object({ place: z.string() }),
  removed: z.undefined(),
  ...Object.fromEntries(
    ['noted', 'counted', 'reserved', 'asked', 'set', 'lapsing', 'done'].map((fact) => [
      fact,
      anything,
    ]),
  ),
}

export const encrypted = ['moved']
