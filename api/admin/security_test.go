package admin

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func TestASearchWaitsForAnOverviewSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ledger := metatest.NewSolo(t, func() int64 { return 1 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s := newSecurityService(Config{Ledger: ledger}, make(overviewSlots))
		if _, err := s.SearchImages(ctx, &adminv1.SearchImagesRequest{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v without a free slot, want a timeout", err)
		}
	})
}

// lateAliases records that the package index has become ready.
type lateAliases struct{ ready bool }

func (a *lateAliases) WithAliases(
	_ context.Context, _ *meta.View, _ func(string) bool, _ pkgquery.Query, search func(meta.PackageAliases) error,
) (*adminv1.PackageCoverage, error) {
	a.ready = true
	return &adminv1.PackageCoverage{}, search(nil)
}

func TestASearchsTimeLimitStartsOnceThePackageIndexIsReady(t *testing.T) {
	aliases, startedAfterIndex := &lateAliases{}, false
	err := viewAsCaller(t.Context(), newFixture(t).ledger, "", func(v callerView) error {
		_, _, err := securityService{aliases: aliases}.findImages(t.Context(), v, meta.ImageQuery{Text: "xz"}, func() meta.SearchQuery {
			startedAfterIndex = aliases.ready
			return meta.SearchQuery{Size: 1, Spent: func() bool { return false }}
		})
		return err
	})
	if err != nil || !startedAfterIndex {
		t.Errorf("got %v, started after the index: %t", err, startedAfterIndex)
	}
}

func TestAnEmptyExportHasRankingsAndCoverage(t *testing.T) {
	_, handler := adminv1connect.NewSecurityOverviewServiceHandler(overviewService{newFixture(t).ledger, make(overviewSlots, 1)})
	server := httptest.NewServer(handler)
	defer server.Close()
	client := adminv1connect.NewSecurityOverviewServiceClient(server.Client(), server.URL)
	stream, err := client.ExportSecurityOverview(t.Context(), &adminv1.ExportSecurityOverviewRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if !stream.Receive() || stream.Msg().GetRankings() == nil || stream.Msg().GetCoverage() == nil || stream.Receive() {
		t.Errorf("got %v and %v, want one message with both", stream.Msg(), stream.Err())
	}
}
