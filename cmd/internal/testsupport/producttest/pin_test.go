package producttest

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func pinExecutors(executors executorTable) {
	executors["pin"], executors["unpin"] = setPin, setPin
	executors["list-pins"] = func(ctx context.Context, c *call) (values []string, _ error) {
		pages, err := receive(site.API(c.client, adminv1connect.NewPinServiceClient).ListPins(ctx, &adminv1.ListPinsRequest{}))
		for _, page := range pages {
			for _, pin := range page.GetPins() {
				values = append(values, pin.GetRepository()+"@"+nameOf(pin.GetDigest())+" "+pin.GetSet().GetBy())
			}
		}
		return values, err
	}
}

func setPin(ctx context.Context, c *call) ([]string, error) {
	req := &adminv1.SetPinRequest{Repository: c.Repo, Reference: digestOf(c.Image), Name: "test", Ttl: c.ttl(), EndAll: c.Mode == "all"}
	return done(site.API(c.client, adminv1connect.NewPinServiceClient).SetPin(ctx, req))
}

// ttl returns the operation's duration, or nil if it has none.
func (c *call) ttl() *durationpb.Duration {
	if c.N == 0 {
		return nil
	}
	return durationpb.New(c.Duration())
}
