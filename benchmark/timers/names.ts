// The ways to run Tetralog, which are the columns of the report.

export const ways = ['embedded', 'connected', 'three nodes'] as const
export type Way = (typeof ways)[number]
