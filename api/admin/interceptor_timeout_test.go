package admin

import (
	"context"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func TestOnlyCallsThatReadAStoreMayTakeDays(t *testing.T) {
	ctx := context.WithValue(t.Context(), identityKey{}, policy.Identity{})
	for procedure, want := range map[string]bool{
		adminv1connect.RegionServiceDeclareRegionLostProcedure: true,
		adminv1connect.StorageServiceSwapStoresProcedure:       true,
		adminv1connect.StorageServiceGetStorageProcedure:       false,
	} {
		var deadline time.Time
		err := interceptor{}.runCall(ctx, procedure, requestTimeout, func(ctx context.Context) error {
			deadline, _ = ctx.Deadline()
			return nil
		})
		if err != nil || (time.Until(deadline) > streamTimeout) != want {
			t.Errorf("%s: got the deadline %v and the error %v", procedure, deadline, err)
		}
	}
}
