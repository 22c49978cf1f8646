// Replica is a small replicated log, for the partition test beside it. It elects a leader and commits entries as Raft does, but keeps
// everything in memory and sends the whole log each time.
//
//	replica n1 n2 n3    # on each of these nodes
//
// POST / appends the body. It succeeds only on the leader, once a majority has the entry. GET / returns the committed entries, one per line.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	heartbeat       = 50 * time.Millisecond
	electionTimeout = 400 * time.Millisecond // and up to as much again
	writeTimeout    = time.Second
)

type entry struct {
	Term  int
	Value string // empty for the entry with which a leader starts its term
}

// A message is a candidate's request for a vote, a leader's log, or the answer to either.
type message struct {
	From      string
	Term      int
	Leads     bool
	Log       []entry
	Committed int
	Agreed    bool
}

type replica struct {
	name  string
	peers []string

	mu       sync.Mutex
	state    message // what this replica sends
	vote     string  // in this term
	election time.Time
}

func main() {
	name, err := os.Hostname()
	if err != nil || !slices.Contains(os.Args[1:], name) {
		log.Fatalf("usage: replica NODE..., where one of the nodes is this host, %s", name)
	}
	r := &replica{name: name, peers: slices.DeleteFunc(os.Args[1:], func(n string) bool { return n == name })}
	r.state = message{From: name, Log: []entry{{}}}
	r.postpone()
	http.HandleFunc("GET /", r.read)
	http.HandleFunc("POST /", r.write)
	http.HandleFunc("POST /peer", r.answer)
	go func() {
		for range time.Tick(heartbeat) {
			r.tick()
		}
	}()
	log.Fatal(http.ListenAndServe(":80", nil))
}

func (r *replica) postpone() { r.election = time.Now().Add(electionTimeout + rand.N(electionTimeout)) }

// tick sends the leader's log, or starts an election if no leader has been heard.
func (r *replica) tick() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.state.Leads {
		if time.Now().Before(r.election) {
			return
		}
		r.state.Term, r.vote = r.state.Term+1, r.name
		r.postpone()
	}
	sent, agreed := r.state, 1
	for _, peer := range r.peers {
		go func() {
			reply, err := call(peer, sent)
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.observe(reply.Term); err != nil || !reply.Agreed || r.state.Term != sent.Term {
				return
			}
			if agreed++; 2*agreed <= len(r.peers)+1 {
				return
			}
			if sent.Leads {
				r.state.Committed = max(r.state.Committed, len(sent.Log))
			} else if !r.state.Leads {
				r.state.Leads, r.state.Log = true, append(r.state.Log, entry{Term: sent.Term})
				log.Printf("%s leads in term %d", r.name, sent.Term)
			}
		}()
	}
}

func call(peer string, m message) (reply message, err error) {
	body, _ := json.Marshal(m) // plain data
	resp, err := (&http.Client{Timeout: electionTimeout}).Post("http://"+peer+"/peer", "application/json", bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&reply)
	return reply, err
}

// observe steps down if another replica has reached a later term.
func (r *replica) observe(term int) {
	if term > r.state.Term {
		if r.state.Leads {
			r.postpone()
		}
		r.state.Term, r.state.Leads, r.vote = term, false, ""
	}
}

// progress orders logs: by the term of the last entry, then by length.
func progress(l []entry) []int { return []int{l[len(l)-1].Term, len(l)} }

// answer votes for a candidate, or adopts a leader's log.
func (r *replica) answer(w http.ResponseWriter, req *http.Request) {
	var m message
	if json.NewDecoder(req.Body).Decode(&m) != nil || len(m.Log) == 0 || m.Committed > len(m.Log) {
		http.Error(w, "not a message of a replica", http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observe(m.Term)
	current := slices.Compare(progress(m.Log), progress(r.state.Log)) >= 0
	agreed := m.Term == r.state.Term && (m.Leads || current && (r.vote == "" || r.vote == m.From))
	if agreed {
		r.vote = m.From
		r.postpone()
	}
	if agreed && m.Leads && current {
		r.state.Log, r.state.Committed = m.Log, max(r.state.Committed, m.Committed)
	}
	_ = json.NewEncoder(w).Encode(message{Term: r.state.Term, Agreed: agreed}) // the peer tries again
}

func (r *replica) write(w http.ResponseWriter, req *http.Request) {
	value, err := io.ReadAll(req.Body)
	r.mu.Lock()
	term, leads := r.state.Term, r.state.Leads && err == nil
	if leads {
		r.state.Log = append(r.state.Log, entry{term, string(value)})
	}
	length := len(r.state.Log)
	r.mu.Unlock()
	for start := time.Now(); leads && time.Since(start) < writeTimeout; time.Sleep(heartbeat / 5) {
		r.mu.Lock()
		now := r.state
		r.mu.Unlock()
		if leads = now.Term == term; leads && now.Committed >= length {
			return
		}
	}
	http.Error(w, "not confirmed", http.StatusServiceUnavailable)
}

func (r *replica) read(w http.ResponseWriter, _ *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.state.Log[:r.state.Committed] {
		if e.Value != "" {
			fmt.Fprintln(w, e.Value)
		}
	}
}
