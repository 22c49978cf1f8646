package mesh

import (
	"encoding/json"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// doubt is the stored form of a config.Doubt. It is stored with the passwords, so that a launch that reads no file warns too.
type doubt struct {
	Secrets []peer.Secret // one for each spelling
	Comment bool
	Warning string
}

type doubts []doubt

// doubtsOf derives the secrets of doubts. A comment that is also among the given passwords is a password.
func doubtsOf(all []config.Doubt, given []peer.Secret) (out doubts) {
	for _, d := range all {
		list, _ := peer.SecretsOf([]string{d.Text}) // one password always fits
		if !d.Comment || !overlap(list, given) {
			out = append(out, doubt{list, d.Comment, d.Warning})
		}
	}
	return out
}

// save returns the change that stores the doubts. It also stores that there are none, which earlier releases did not know.
func (ds doubts) save() store.Save {
	value, _ := json.Marshal(ds) // plain data, cannot fail
	return store.Save{Key: keyDoubts, Value: value}
}

// recallDoubts returns the stored doubts. An earlier release stored none, and only the keys of its passwords. If its launch was given
// several, any of them may be a comment.
func recallDoubts(st *store.Store) (ds doubts) {
	if value, ok := st.Get(keyDoubts); ok && json.Unmarshal(value, &ds) == nil {
		return ds
	}
	launched, _ := st.Get(keyLaunchSecrets)
	list := slices.DeleteFunc(storedSecrets(st, keySecrets), func(s peer.Secret) bool { return !strings.Contains(string(launched), s.ID.String()) })
	if len(list) < 2 {
		return nil
	}
	return doubts{{Secrets: list, Warning: "an earlier release stored several passwords, and took comment lines of a file for passwords too. " +
		"Launch once with the password file, so that no comment admits hosts"}}
}

// comments returns the secrets of the lines that admit no host.
func (ds doubts) comments() (list []peer.Secret) {
	for _, d := range ds {
		if d.Comment {
			list = append(list, d.Secrets...)
		}
	}
	return list
}

// without returns the list without the secrets of comments.
func (ds doubts) without(list []peer.Secret) []peer.Secret {
	return except(list, ds.comments())
}

// ForClients returns the secrets under which clients may have been added: the accepted ones, those that rotations have retired, and the
// comments. A client is admitted by its own key, so none of them lets anybody in.
func (s *Secrets) ForClients() []peer.Secret {
	return slices.Concat(s.mesh.Sessions.Secrets(), *s.retired.Load(), s.doubts.Load().comments())
}

// Comments returns the secrets of ForClients that only a comment keeps. An earlier release added clients under the first line of its file.
func (s *Secrets) Comments() []peer.Secret {
	return except(s.doubts.Load().comments(), slices.Concat(s.mesh.Sessions.Secrets(), *s.retired.Load()))
}

// doubtWarnings returns the warnings about comments, and about the doubtful passwords that are still accepted.
func (s *Secrets) doubtWarnings() (all []string) {
	ds := *s.doubts.Load()
	for _, d := range ds {
		if (d.Comment || overlap(d.Secrets, s.mesh.Sessions.Secrets())) && !slices.Contains(all, d.Warning) {
			all = append(all, d.Warning)
		}
	}
	if lax := accepting(s.mesh.View.Load(), ds.comments(), 0); len(lax) > 0 {
		all = append(all, "that comment line is still a password on "+api.Listed(lax)+": 'weave password retire' it there")
	}
	return all
}
