// Wine 8 lacks the socket options for keep-alive, so every connection of fetch() would fail.
require('node:net').Socket.prototype.setKeepAlive = function () {
  return this
}
