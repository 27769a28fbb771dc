/** The addon's exports. src/core/addon/binding.ts applies the declarations of src/core/addon/addon.ts to them. */
declare const addon: Readonly<Record<string, unknown>>

// biome-ignore lint/style/noDefaultExport: the names of an addon are known only when it is loaded.
export default addon
