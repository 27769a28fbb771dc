// The schemas of the simulation, for its stores and its servers. Redaction can remove any member, so most are optional.
import * as z from 'zod'

const anything = z.unknown()
const text = z.string().optional()
const quoting = z.string({ error: ({ input }) => `${input} is no address` })

const schemas = {
  // The default makes the schema change every payload, which must not round the long number beside it.
  registered: z
    .object({ number: z.number(), name: text, plan: z.string().default('free') })
    .optional(),
  moved: z.object({ floor: z.number(), address: text }).optional(),
  billed: z.object({ floor: z.number(), address: text }).optional(),
  joined: z.object({ email: quoting, name: z.string() }),
  readdressed: z.object({ member: z.string(), email: quoting, previous: z.string() }),
  mailed: z.object({ before: z.number() }).optional(),
  deposited: z.object({ before: z.number(), cents: z.number() }),
  booked: z.object({ step: z.number() }),
  sampled: z.object({ place: z.string() }),
  removed: z.undefined(),
  ...Object.fromEntries(
    ['noted', 'counted', 'reserved', 'asked', 'set', 'lapsing', 'done', 'forgotten'].map((fact) => [
      fact,
      anything,
    ]),
  ),
}

// biome-ignore lint/style/noDefaultExport: a server reads this export
export default schemas

/** Lanes encrypt these events one by one, with the option `encrypt`. */
export const encrypted = ['moved']

const clearTags = ['*']

export const personal = {
  billed: { subject: 'metadata.customer', except: ['floor'], searchable: ['address'], clearTags },
  joined: { subject: 'entity', searchable: ['email'], clearTags },
  readdressed: {
    subject: 'payload.member',
    except: ['member'],
    searchable: ['email', 'previous'],
    clearTags,
  },
}

export const clear = Object.keys(schemas).filter((fact) => !(fact in personal))
