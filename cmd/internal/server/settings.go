package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	settingsInterval = time.Minute
	// settingsGrace is how long settings may differ before that is a problem. It leaves time for a rolling restart.
	settingsGrace = 10 * time.Minute
	// maxRotation is how long a node may trust several cluster secrets before that is a problem. A rotation can take 12 hours.
	maxRotation = 24 * time.Hour
)

// settingsWatch tracks how the settings in use differ from the node's files and from other nodes.
type settingsWatch struct {
	source      config.Reread            // reads the configuration again
	reloadErr   atomic.Pointer[error]    // of the last reload of secrets and storage credentials
	needRestart atomic.Pointer[[]string] // the changed settings that a reload cannot apply
	// A test with several nodes shortens settingsInterval and settingsGrace, because it cannot simulate time.
	interval, grace time.Duration
}

// watch reports the differences that outlast settingsGrace as problems of the job, until ctx is done. find returns a
// message for each difference, under a key that stays the same while the difference lasts.
func (w *settingsWatch) watch(ctx context.Context, find func(context.Context) map[string]string) error {
	since := map[string]time.Time{}
	for {
		found := find(ctx)
		maps.DeleteFunc(since, func(key string, _ time.Time) bool { return found[key] == "" })
		var problems []error
		for _, key := range slices.Sorted(maps.Keys(found)) {
			since[key] = cmp.Or(since[key], time.Now())
			if time.Since(since[key]) >= w.grace {
				problems = append(problems, errors.New(found[key]))
			}
		}
		delay := pace.Next(w.interval)
		health.Done(ctx, errors.Join(problems...), time.Now().Add(delay))
		if !pace.Sleep(ctx, delay) {
			return nil
		}
	}
}

func (w *settingsWatch) security() []*metav1.NamedSetting {
	if w.source.First == nil {
		return nil
	}
	return w.source.First.Security()
}

// securitySettings returns the security settings of the configuration, and the IDs of the cluster secrets in their order.
func (r *registry) securitySettings() []*metav1.NamedSetting {
	secrets := &metav1.NamedSetting{Name: "the list of cluster secrets", Value: strings.Join(r.secrets.trust.SecretIDs(), ", ")}
	return append(r.settings.security(), secrets)
}

// memberDifferences compares the settings of the members with each other, and with those that a restore or failover has kept.
func (r *registry) memberDifferences(ctx context.Context) map[string]string {
	found := r.doctor.SettingDifferences(ctx, membersToProto(r.node.Status(ctx).Members))
	system, _ := r.node.System() // other checks report an unreadable state
	if s := system.GetSettings(); s.GetInherited() {
		found["failover"] = fmt.Sprintf("the former cluster was stricter than this configuration, and its rules stay in force: "+
			"on all nodes, set auth.local.requiretotp to %s, auth.local.disabled to %t, projects.forbidpublic to %t "+
			"and projects.forbidanonymouspush to %t, and restart them. A second restart can then relax these settings",
			s.GetRequireTotp(), s.GetLocalDisabled(), s.GetForbidPublic(), s.GetForbidAnonymousPush())
	}
	return found
}

// watchSharedSettings is the leader job that compares the members' settings, and keeps the record for standbys current.
func (r *registry) watchSharedSettings(ctx context.Context, lead cluster.Leadership) error {
	return r.settings.watch(ctx, func(ctx context.Context) map[string]string {
		err := r.recordSettings(ctx, lead.Term)
		found := r.memberDifferences(ctx)
		if err != nil {
			found["record"] = "record the security settings for standbys: " + err.Error()
		}
		return found
	})
}

// recordSettings repeats the term's OpenTerm if the recorded security settings are outdated. The htpasswd file can change during a
// term, and a term that began before the upgrade was finalized has recorded none.
func (r *registry) recordSettings(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, settingsInterval)
	defer cancel()
	settings := r.cfg.ForCluster(nil, r.metrics, r.log).Settings
	settings.Security = r.comparedSettings()
	outdated := false
	err := r.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		recorded := v.Access().SecuritySettings()
		differs := func(s *metav1.NamedSetting) bool { return recorded[s.GetName()] != s.GetValue() }
		outdated = v.Access().Identities() == nil && slices.ContainsFunc(settings.GetSecurity(), differs)
		return nil
	})
	if err != nil || !outdated {
		return err
	}
	open := &metav1.OpenTerm{Term: term, NodeId: r.node.ID(), Settings: settings}
	_, err = r.ledger.Propose(ctx, &metav1.Command{Envelope: &metav1.Envelope{}, Kind: &metav1.Command_OpenTerm{OpenTerm: open}})
	return err
}

// watchOwnSettings is the job that compares the settings in use with the node's files and, on a standby, with the primary site.
func (r *registry) watchOwnSettings(ctx context.Context) error {
	hadOneSecret := time.Now()
	return r.settings.watch(ctx, func(ctx context.Context) map[string]string {
		found := r.primaryDifferences(ctx)
		if len(r.secrets.trust.SecretIDs()) == 1 {
			hadOneSecret = time.Now()
		} else if time.Since(hadOneSecret) > maxRotation {
			found["rotation"] = "this node has trusted several cluster secrets for a day: finish the rotation; see `pontoon cluster trust`"
		}
		if changed := r.settings.needRestart.Load(); changed != nil && len(*changed) > 0 {
			found["restart"] = doctor.RestartAdvice(*changed)
		}
		return found
	})
}

// primaryDifferences returns a message for each security setting in which a standby differs from its primary site.
func (r *registry) primaryDifferences(ctx context.Context) map[string]string {
	found := map[string]string{}
	if r.isMember() {
		return found
	}
	_ = r.standby.View(ctx, meta.Read{}, func(v *meta.View) error { // the job standby reports a state that cannot be served
		found = r.differencesFrom(v)
		return nil
	})
	return found
}

func (r *registry) differencesFrom(v *meta.View) map[string]string {
	found, primary := map[string]string{}, v.Access().SecuritySettings()
	for _, own := range r.comparedSettings() {
		name := own.GetName()
		value, known := primary[name]
		if issuer, ok := strings.CutPrefix(name, meta.IssuerSetting); ok {
			value = v.Access().IssuerURL(issuer, math.MaxUint64) // unlike the settings, it is recorded during an upgrade too
			known = value != "" && !strings.HasSuffix(issuer, meta.PerSite)
		}
		if known && value != own.GetValue() {
			found[name] = fmt.Sprintf("%s is %q on this standby node, and %q at the primary site: %s",
				name, own.GetValue(), value, differenceAdvice(name))
		}
	}
	return found
}

func differenceAdvice(setting string) string {
	if strings.HasPrefix(setting, meta.IssuerSetting) {
		return "its workloads cannot log in here, even after a failover, because trust mappings apply to one URL: " +
			"give each site's issuer its own entry in auth.oidc at both sites, and give the robots a mapping for each entry"
	}
	return "make it the same at both sites"
}

// comparedSettings returns the security settings and the digest of the htpasswd entries. The digest's name identifies its key, so that
// sites do not compare it in the middle of a rotation of the cluster secret.
func (r *registry) comparedSettings() []*metav1.NamedSetting {
	settings := r.securitySettings()
	if !r.cfg.Auth.Has("htpasswd") {
		return settings
	}
	name := "the htpasswd file (hashed with the cluster secret " + r.secrets.trust.SecretIDs()[0] + ")"
	return append(settings, &metav1.NamedSetting{Name: name, Value: r.htpasswdDigest()})
}

// htpasswdDigest describes the loaded htpasswd entries. Guesses cannot be tested against it without the cluster secret.
func (r *registry) htpasswdDigest() string {
	lines := r.auth.HtpasswdEntries()
	if len(lines) == 0 {
		return "no users"
	}
	digest := r.secrets.trust.Fingerprint("htpasswd entries", []byte(strings.Join(lines, "\n")))
	return fmt.Sprintf("%d users (digest %.8s)", len(lines), digest)
}
