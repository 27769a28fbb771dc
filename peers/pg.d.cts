declare function load(): typeof import('pg')
export = load
