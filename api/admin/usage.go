package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	defaultUsageDays = 30
	// usageTopProjects is the number of projects that are listed next to the total. A chart has no more distinguishable
	// colors.
	usageTopProjects = 6
)

// usageService implements UsageService.
type usageService struct{ ledger meta.Ledger }

func (u usageService) GetUsage(ctx context.Context, req *adminv1.GetUsageRequest) (*adminv1.GetUsageResponse, error) {
	project, n := req.GetProject(), int64(cmp.Or(req.GetDays(), defaultUsageDays))
	if n < 1 || n > meta.DaysKept {
		return nil, invalidField(metav1.Noun_NOUN_SIZE, "days", "got %d, expected 1 to %d, or 0 for %d", n, meta.DaysKept, defaultUsageDays)
	}
	if err := meta.ParseRepository(project + "/a"); project != "" && (err != nil || strings.Contains(project, "/")) {
		return nil, invalidField(metav1.Noun_NOUN_PROJECT, "project",
			"got %.100q, expected the part of a repository name before the first slash", project)
	}
	out, today := &adminv1.GetUsageResponse{}, meta.DayOf(time.Now().UnixNano())
	return out, viewAsCaller(ctx, u.ledger, "", func(v callerView) (err error) {
		out.Gap = v.Days().Gap()
		if project == "" {
			return v.usageOfAll(out, today, n)
		}
		if err := v.authorize(policy.List, project+"/**"); err != nil {
			return err
		}
		if !v.Browse(v.rights).ListsAll(project) {
			return fmt.Errorf("%w; the statistics of %s include all repository names without a slash",
				v.authorize(policy.List, policy.Everything), project)
		}
		now, err := v.Quotas().Of(project)
		if err == nil {
			out.Days, err = v.usageOf(meta.Weight{Project: project, Used: now.Used, Held: now.Held}, today, n)
		}
		return err
	})
}

func (v callerView) usageOfAll(out *adminv1.GetUsageResponse, today, n int64) error {
	if err := v.authorize(policy.Review, policy.Everything); err != nil {
		return err
	}
	all, largest, err := v.Days().Weights(usageTopProjects)
	if err != nil {
		return err
	}
	for _, now := range largest {
		days, err := v.usageOf(now, today, n)
		if err != nil {
			return err
		}
		out.Largest = append(out.Largest, &adminv1.ProjectUsage{Project: now.Project, Days: days})
	}
	out.Days, err = v.usageOf(all, today, n)
	return err
}

// usageOf returns a project's usage for the n days that end with today.
func (v callerView) usageOf(now meta.Weight, today, n int64) (out []*adminv1.UsageDay, err error) {
	for number := today - n + 1; number <= today; number++ {
		row, err := v.Days().Of(now.Project, number)
		if err != nil {
			return nil, err
		}
		day := &adminv1.UsageDay{
			Date:     time.Unix(0, 0).UTC().AddDate(0, 0, int(number)).Format(time.DateOnly),
			Measured: row.GetMeasured(), Used: row.GetUsed(), Held: row.GetHeld(), Pulls: make([]int64, 24),
		}
		copy(day.Pulls, row.GetPulls())
		if number == today {
			day.Measured, day.Used, day.Held = true, now.Used, now.Held
		}
		out = append(out, day)
	}
	return out, nil
}
