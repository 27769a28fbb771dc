/** The addon. src/native/binding.ts says what it has. */
declare const addon: Readonly<Record<string, unknown>>

// biome-ignore lint/style/noDefaultExport: the names of an addon are known only when it is loaded.
export default addon
