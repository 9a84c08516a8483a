package cli

import (
	"context"

	remotecmd "github.com/pontoon-registry/pontoon/cmd/remotes"
)

func (a *app) remotes() remotecmd.Program {
	return remotecmd.Program{Frame: a.frame(), Dial: func(ctx context.Context) (*remotecmd.Client, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.remotes, nil
	}}
}
