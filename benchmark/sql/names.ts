/** The name of every rebuild begins with this. The report puts the other measurements into a table of their own. */
export const REBUILD = 'rebuild of'
