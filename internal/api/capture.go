package api

// Capturer captures packets on any host.
type Capturer interface{}

func (s *Server) addCaptureRoutes(mux router) {}
