package runtime

// Network is the name of [EngineNetwork] in 0.4.0.
//
// Deprecated: Use [EngineNetwork].
type Network = EngineNetwork
