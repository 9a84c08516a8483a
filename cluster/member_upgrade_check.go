package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// upgradeCheckPause is the minimum pause after an upgrade check, as a multiple of its duration.
const upgradeCheckPause = 100

// check returns what finalizing would revoke, deny or reassign. Only an operator finalizes in spite of a finding.
func (u *upgrade) check(ctx context.Context) ([]meta.UpgradeFinding, error) {
	v := u.state.View()
	defer v.Close()
	findings, err := v.CheckUpgradeWith(u.cfg.Now().UnixNano(), u.cfg.CurrentUsers.For(ctx))
	if err != nil {
		return nil, fmt.Errorf("check the effects of finalizing the upgrade: %w", err)
	}
	return findings, nil
}

// reportFindings is the leader job that reports the findings of check as its problems, until the upgrade is finalized.
func (u *upgrade) reportFindings(ctx context.Context, _ Leadership) error {
	for u.isPending() {
		began := time.Now()
		findings, err := u.check(ctx)
		if err != nil {
			return err
		}
		health.Watch(ctx, func(context.Context) error { return u.problems(findings) })
		pause := max(u.cfg.scaleInterval(upgradeInterval), upgradeCheckPause*time.Since(began))
		if !finishRound(ctx, nil, pause) {
			break
		}
	}
	return nil
}

func (u *upgrade) isPending() bool { return u.roster.version() < u.cfg.maxVersion }

func (u *upgrade) problems(findings []meta.UpgradeFinding) error {
	if !u.isPending() {
		return nil
	}
	var all []error
	for _, f := range findings {
		all = append(all, health.Advise(errors.New(f.Summary), f.Advice))
	}
	return errors.Join(all...)
}
