/** Temporal is a build option of Node.js, which some builds for musl leave out. */
export const hasTemporal = typeof Temporal !== 'undefined'
