package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

const (
	greeting   = "Hello from web"
	fetchLimit = 2 * time.Second
)

// programs stand in for a web server and curl, which the machine may lack.
var programs = map[string]func(args []string) error{"serve": serve, "fetch": fetch}

// serve answers HTTP requests on each port with the greeting.
func serve(ports []string) error {
	if len(ports) == 0 {
		return errors.New("name at least one port")
	}
	greet := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, greeting, "at", r.Context().Value(http.LocalAddrContextKey))
	})
	failed := make(chan error, len(ports))
	for _, port := range ports {
		go func() { failed <- http.ListenAndServe(":"+port, greet) }()
	}
	return <-failed
}

// fetch prints the page at a URL.
func fetch(args []string) error {
	if len(args) != 1 {
		return errors.New("name one URL")
	}
	client := http.Client{Timeout: fetchLimit}
	resp, err := client.Get(args[0])
	if os.IsTimeout(err) {
		return fmt.Errorf("no answer within %v", fetchLimit)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(os.Stdout, resp.Body)
	return err
}
