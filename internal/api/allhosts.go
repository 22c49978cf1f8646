package api

// AllHosts fetches the status of every host.
type AllHosts interface{}

func (s *Server) addAllHostsRoutes(mux router) {}
