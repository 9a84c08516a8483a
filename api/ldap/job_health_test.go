package ldap

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/slapd"
	"github.com/pontoon-registry/pontoon/meta/health"
)

func TestAnUnavailableServerIsAProblem(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, "")
	d := open(t, s, withTimeout(500*time.Millisecond))
	var jobs health.Registry
	var run sync.WaitGroup
	t.Cleanup(run.Wait)
	run.Go(func() { _ = jobs.Run(t.Context(), "ldap", false, d.Run) })
	await := func(failing bool) {
		eventually(t, func() error {
			if got := fmt.Sprint(jobs.Status(t.Context())); strings.Contains(got, s.Addr) != failing {
				return errors.New(got)
			}
			return nil
		})
	}
	await(true)
	s.Serve(company())
	await(false)
}
