package anomaly

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxSecrets limits the secrets in a profile.
	maxSecrets = 16
	// maxNetworks limits the networks of a secret. A secret that has as many, such as one on hosted CI runners, is not checked.
	maxNetworks = 16
	// networkLearning is the time after a secret's first pull in which new networks are not reported.
	networkLearning = 7 * day
	// networkLife is the time without pulls after which a network is new again.
	networkLife = 90 * day
	// The prefix lengths of a network. They are short, because an office or a VPC has many subnets.
	bitsIPv4, bitsIPv6 = 16, 48
	// methodWorkload is the login of a CI job with an ID token. Each job has its own short-lived secret.
	methodWorkload = "workload"
)

// checkSecret applies the rules dormant and network. Passwords have no ID, and count as one secret for the rule network.
func (d *detector) checkSecret(p pull) {
	if p.identity() == policy.Anonymous || p.GetMethod() == methodWorkload {
		return
	}
	s := d.secret(p)
	name, filter := "its password", []string(nil)
	if s.GetId() != "" {
		name, filter = "the secret "+s.GetId(), []string{"--credential", s.GetId()}
	}
	last := time.Unix(0, s.GetLastPull())
	silence := p.at.Sub(last)
	d.touch(p, &s.LastPull)
	switch network, isNew := d.learnNetwork(p, s); {
	case d.rules.Dormant > 0 && silence >= d.rules.Dormant && s.GetId() != "":
		summary := fmt.Sprintf("pulled with %s from %s, after %d days without a pull", name, p.GetIp(), silence/day)
		d.raise(p, ruleDormant, summary, last, filter...)
	case isNew && p.at.Sub(time.Unix(0, s.GetFirstPull())) >= networkLearning:
		summary := fmt.Sprintf("pulled with %s from %s, in the new network %s", name, p.GetIp(), network)
		d.raise(p, ruleNetwork, summary, p.at, append(filter, "--ip", network)...)
	}
}

func (d *detector) secret(p pull) *metav1.SecretUse {
	all := p.profile.GetSecrets()
	if i := slices.IndexFunc(all, func(s *metav1.SecretUse) bool { return s.GetId() == p.GetCredential() }); i >= 0 {
		return all[i]
	}
	if len(all) >= maxSecrets {
		// Replace the idle secret that was in use for the shortest time, so that daily logins do not displace a dormant token.
		value := func(s *metav1.SecretUse) int64 {
			if p.at.Sub(time.Unix(0, s.GetLastPull())) < networkLearning {
				return s.GetLastPull() // larger than any duration of use
			}
			return s.GetLastPull() - s.GetFirstPull()
		}
		least := slices.MinFunc(all, func(a, b *metav1.SecretUse) int { return cmp.Compare(value(a), value(b)) })
		all = slices.DeleteFunc(all, func(s *metav1.SecretUse) bool { return s == least })
	}
	s := &metav1.SecretUse{Id: p.GetCredential(), FirstPull: p.at.UnixNano(), LastPull: p.at.UnixNano()}
	p.profile.Secrets = append(all, s)
	d.markChanged(p.identity())
	return s
}

// learnNetwork records the network of a pull, and reports whether it is new for a secret that has few networks.
func (d *detector) learnNetwork(p pull, s *metav1.SecretUse) (network string, isNew bool) {
	address, err := netip.ParseAddr(p.GetIp())
	if err != nil || !matchesIdentity(d.rules.NetworkIdentities, p.identity()) ||
		slices.ContainsFunc(d.rules.TrustedNetworks, func(n netip.Prefix) bool { return n.Contains(address) }) {
		return "", false
	}
	bits := bitsIPv6
	if address.Is4() {
		bits = bitsIPv4
	}
	network = netip.PrefixFrom(address, bits).Masked().String()
	s.Networks = slices.DeleteFunc(s.Networks, func(n *metav1.NetworkUse) bool {
		return p.at.Sub(time.Unix(0, n.GetLastPull())) > networkLife
	})
	if i := slices.IndexFunc(s.GetNetworks(), func(n *metav1.NetworkUse) bool { return n.GetPrefix() == network }); i >= 0 {
		d.touch(p, &s.Networks[i].LastPull)
		return network, false
	}
	// The list of a secret that keeps changing its network stays full, because its entries are replaced before they expire.
	roaming := len(s.GetNetworks()) >= maxNetworks
	if roaming {
		s.Networks = slices.Delete(s.Networks, 0, 1)
	}
	s.Networks = append(s.Networks, &metav1.NetworkUse{Prefix: network, LastPull: p.at.UnixNano()})
	d.markChanged(p.identity())
	return network, !roaming
}
