/** The first eight bytes, in hexadecimal, of the link that a repair assigns to the stub of a lost event. The rest are zeros. */
export const LOST_LINK_START: string = Buffer.from('TETRLOST').toString('hex')
