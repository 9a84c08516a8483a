package cli

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/browse"
)

func (a *app) browse() browse.Program {
	return browse.Program{Frame: a.frame(), Dial: func(ctx context.Context) (browse.Client, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return browse.Client{}, err
		}
		return browse.Client{Repositories: c.repositories, Browse: c.browse}, nil
	}}
}
