// @ts-check
// The project's tests that cannot run on a system, and why.

/** @type {readonly { test: string, systems: readonly string[], reason: string }[]} `test` is a part of the name. */
export const LEFT_OUT = []
