package cli

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// desk is a process on a host for tests, with an environment.
func testProcess(env ...string) server.Process {
	return server.Process{
		Host: config.Host{Env: append([]string{"HOME=/home/ada"}, env...), EUID: 1000, Name: "laptop"},
		Exit: func(code int) { panic(fmt.Sprintf("the process ends with %d", code)) },
	}
}

// parsed is a configuration that is right; without a body it is that of no file.
func parseConfig(t *testing.T, body string, env ...string) *config.Loaded {
	t.Helper()
	path := "p.yml"
	if body == "" {
		path = ""
	}
	c, err := config.Parse(path, []byte(body), testProcess(env...).Host)
	if err != nil {
		t.Fatal(err)
	}
	return c
}
