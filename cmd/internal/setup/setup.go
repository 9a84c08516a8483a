// Package setup is `pontoon setup`: from flags or answers it writes all files that the hosts of a new cluster share, and the
// file of their balancer. The balancers' files in deploy/ come from the same templates: `go test ./cmd/internal/setup -update`.
//
// It promises that it overwrites nothing, that a run which fails takes its files back, that the configuration is one that a
// node reads, and that what was typed stays a value in every file and printed command.
//
// It starts nothing and uses no network, so it does not know whether hosts, mount or bucket are there.
package setup

import (
	"errors"
	"io"
)

// ErrExists says that a file which setup would write is there.
var ErrExists = errors.New("no files were written, because setup never overwrites files")

// InvalidError reports a plan that is incomplete or cannot work.
type InvalidError struct{ error }

// Run completes the plan, writes its files, and returns the remaining installation steps. If in is a terminal, Run prompts
// for missing values, and for the load balancer unless balancerChosen is set.
func (p *Plan) Run(in io.Reader, prompts io.Writer, balancerChosen bool) (*Report, error) {
	if err := absent(p.Dir, configFile, secretFile, usersFile); err != nil { // fail before the first prompt
		return nil, err
	}
	if err := askAtTerminal(in, prompts, p, balancerChosen); err != nil {
		return nil, err
	}
	if err := p.settle(); err != nil {
		return nil, &InvalidError{err}
	}
	files, err := p.files()
	if err != nil {
		return nil, &InvalidError{err}
	}
	group := nodesGroup()
	if err := write(p.Dir, files, group); err != nil {
		return nil, err
	}
	return new(p.report(files, group != noGroup)), nil
}
