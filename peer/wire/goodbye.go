package wire

// ShuttingDown is the Goodbye reason of a daemon that is stopping. Its peers expect it back soon.
const ShuttingDown = "peer is shutting down"
