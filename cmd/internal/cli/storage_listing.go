package cli

import (
	"context"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// callListing is like call, for a method that may list the cluster's stores. It has no timeout, and shows the progress.
func callListing[C, Req, Res any](
	ctx context.Context, a *app, s service[C], method func(C, context.Context, *Req) (*Res, error), req *Req,
) (*Res, error) {
	storage, err := storageService.dial(ctx, a)
	if err != nil {
		return nil, err
	}
	p := a.startProgress()
	defer p.end()
	var poller sync.WaitGroup
	defer poller.Wait()
	polling, cancel := context.WithCancel(ctx)
	defer cancel()
	poller.Go(func() {
		for p.draw != nil && pace.Sleep(polling, time.Second) {
			if res, err := storage.GetStorage(polling, &adminv1.GetStorageRequest{}); err == nil { // Progress is optional.
				p.count("layers checked in the remaining stores", res.GetListedLayers(), 0, formatDecimal)
			}
		}
	})
	return call(ctx, a, s.withTimeout(noTimeout), method, req)
}
