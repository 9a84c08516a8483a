// Package setup generates the files that the hosts of a new cluster or standby site share, and the configuration of their
// load balancer. It also configures and starts the node on this host. It implements `pontoon setup` and `pontoon cluster join`.
//
// The load balancer examples in deploy/ come from the same templates. To regenerate them, run `go test
// ./cmd/internal/setup -update`.
//
// # Guarantees
//
//   - No file is overwritten, and a failed Plan.Run removes the files that it wrote.
//   - A node can parse the generated configuration.
//   - Input is quoted or validated, so it stays a plain value in every file and printed command.
//
// # Non-guarantees
//
//   - Plan.Run starts nothing and uses no network, so it does not check that the hosts, the mount or the bucket exist.
package setup

import (
	"errors"
	"io"
)

// ErrExists reports that a file that setup would write already exists.
var ErrExists = errors.New("no files were written, because setup never overwrites files")

// InvalidError reports a plan that is incomplete or cannot work.
type InvalidError struct{ error }

// Run completes the plan, writes its files, and returns the remaining installation steps. If in is a terminal, Run prompts
// for missing values, and for the load balancer unless balancerChosen is set.
func (p *Plan) Run(in io.Reader, prompts io.Writer, balancerChosen bool) (*Report, error) {
	if err := checkAbsent(p.Dir, configFile, secretFile, usersFile); err != nil { // fail before the first prompt
		return nil, err
	}
	if p.Start && p.Standby {
		return nil, &InvalidError{errors.New("--start cannot be used with --standby, because the nodes of a standby form no cluster")}
	}
	p.deriveFirstUser()
	for _, s := range p.Stores() {
		s.deriveDriver()
	}
	if err := promptForMissing(in, prompts, p, balancerChosen); err != nil {
		return nil, err
	}
	if err := p.validate(); err != nil {
		return nil, &InvalidError{err}
	}
	files, err := p.files()
	if err != nil {
		return nil, &InvalidError{err}
	}
	group := nodesGroup()
	if err := writeFiles(p.Dir, files, group); err != nil {
		return nil, err
	}
	return new(p.report(files, group != noGroup)), nil
}
