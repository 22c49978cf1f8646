package wire

// ShuttingDown is the reason in the Goodbye of a daemon that is stopped. Its peers expect it back soon.
const ShuttingDown = "peer is shutting down"
