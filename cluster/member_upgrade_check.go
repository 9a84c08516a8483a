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

// checkUpgrade returns what finalizing would revoke, deny or reassign. Only an operator finalizes in spite of a finding.
func checkUpgrade(state *meta.State, now time.Time, known *meta.KnownUsers) ([]meta.UpgradeFinding, error) {
	v := state.View()
	defer v.Close()
	findings, err := v.CheckUpgradeWith(now.UnixNano(), known)
	if err != nil {
		return nil, fmt.Errorf("check the effects of finalizing the upgrade: %w", err)
	}
	return findings, nil
}

func (u *upgrade) check(ctx context.Context) ([]meta.UpgradeFinding, error) {
	return checkUpgrade(u.state, u.cfg.Now(), u.cfg.CurrentUsers.For(ctx))
}

// reportFindings is the leader job that reports the findings of checkUpgrade as its problems, until the upgrade is finalized.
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
		all = append(all, health.Advise(errors.New(f.Message), f.Advice))
	}
	return errors.Join(all...)
}
