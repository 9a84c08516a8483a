package storage

import (
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// parseConfig parses a valid configuration. An empty body stands for no configuration file.
func parseConfig(t *testing.T, body string, env ...string) *config.Loaded {
	t.Helper()
	path := "p.yml"
	if body == "" {
		path = ""
	}
	c, err := config.Parse(path, []byte(body), config.Host{Env: append(env, "HOME=/home/ada"), EUID: 1000, Name: "laptop"})
	must(t, err)
	return c
}

// setOf returns a Set whose only store is s.
func setOf(s *Store) *Set {
	set := &Set{First: s}
	set.state.Store(&rolesState{Roles: Roles{Primary: s}})
	return set
}
