package runtime

// A function that takes an EngineNetwork keeps its type of 0.4.0.
var _ func(Network) error = CheckNewNetwork
