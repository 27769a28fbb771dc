// This file is CommonJS because of Yarn's Plug'n'Play, under which an ES module that `require()` loads cannot import a
// package by name. Bundlers and tracers still see the name here.
module.exports = () => require('pg')
