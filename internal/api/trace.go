package api

// Tracer follows a packet between two containers.
type Tracer interface{}

func (s *Server) addTraceRoutes(mux router) {}
