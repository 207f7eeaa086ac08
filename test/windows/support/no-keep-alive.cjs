// Preloaded because Wine doesn't support the TCP keep-alive delay, and a socket that sets it fails.
require('node:net').Socket.prototype.setKeepAlive = function setKeepAlive() {
  return this;
};
