package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// grantTime is how long a grant lasts. Most faults then start between a grant and its revocation.
	grantTime = 2 * time.Second
	// revokedGrants is the number of revoked grants that a client keeps trying, to detect one that a fault revives.
	revokedGrants = 20
	grantedTag    = "/v2/" + grantedRepo + "/manifests/latest"
)

// grant is a permission to pull from and push to grantedRepo.
type grant struct {
	key     string
	account harness.Account
	revoke  request
	// logins holds the Authorization headers: the account's credentials, and a registry token from before the revocation.
	logins []string
}

// grantKinds lists the ways to grant access. Each function also reports whether the grant was acknowledged.
var grantKinds = []func(v *workloadClient, ctx context.Context, round int) (grant, bool){
	func(v *workloadClient, ctx context.Context, _ int) (grant, bool) {
		return v.issueSecret(ctx, "rotated", adminCall(adminUser, "AccessService/RotateRobot", `{"name": "rotated"}`))
	},
	func(v *workloadClient, ctx context.Context, _ int) (grant, bool) {
		// Tokens whose response was lost must expire, because a user can have only 100.
		return v.issueSecret(ctx, tokenOwner.Name, adminCall(tokenOwner, "AccessService/CreateToken", `{"lifetime": "7200s"}`))
	},
	(*workloadClient).addMember,
	(*workloadClient).addRule,
}

// adminCall returns a request to the admin API on the registry's port.
func adminCall(as harness.Account, method, body string) request {
	header := contentType("application/json")
	header.Set("Authorization", as.BasicAuth())
	return request{method: http.MethodPost, path: "/pontoon.admin.v1." + method, header: header, body: []byte(body)}
}

// sendGrant sends a call once. After a retry, the first attempt could take effect later than the revocation.
func (v *workloadClient) sendGrant(ctx context.Context, key string, call request) (harness.Response, bool) {
	a, o := v.do(ctx, check.Operation{Class: check.Administer, Kind: "access-grant", Repo: policyHistory, Key: key}, call)
	v.checkStatus(o, http.StatusOK, http.StatusConflict) // 409: a concurrent change of the permissions
	return a, o.Outcome == check.Done
}

func (v *workloadClient) issueSecret(ctx context.Context, name string, call request) (grant, bool) {
	a, ok := v.sendGrant(ctx, name, call)
	var response struct {
		Issued struct{ Subject, ID, Secret string }
	}
	if !ok || json.Unmarshal(a.Body, &response) != nil {
		return grant{}, false
	}
	s := response.Issued
	return grant{key: "secret " + s.ID + " of " + s.Subject, account: harness.Account{Name: name, Password: s.Secret},
		revoke: adminCall(adminUser, "AccessService/RevokeSecret", fmt.Sprintf(`{"subject": %q, "id": %q}`, s.Subject, s.ID))}, true
}

func (v *workloadClient) addMember(ctx context.Context, round int) (grant, bool) {
	g := grant{key: fmt.Sprint("member ", round), account: guest(2 * round)}
	member := fmt.Sprintf(`"project": "granted", "subject": "user:%s"`, g.account.Name)
	g.revoke = adminCall(adminUser, "ProjectService/RemoveProjectMember", "{"+member+"}")
	_, ok := v.sendGrant(ctx, g.key, adminCall(adminUser, "ProjectService/SetProjectMember", "{"+member+`, "role": "developer"}`))
	return g, ok
}

func (v *workloadClient) addRule(ctx context.Context, round int) (grant, bool) {
	apply := func(rules string) request {
		return adminCall(adminUser, "AccessService/ApplyPolicy", `{"sections": ["rules"], "policy": {"rules": [`+rules+`]}}`)
	}
	g := grant{key: fmt.Sprint("rule ", round), account: guest(2*round + 1), revoke: apply(permanentRules)}
	rule := fmt.Sprintf(`{"name": "guest", "who": ["user:%s"], "role": "developer", "repositories": ["granted/**"]}`, g.account.Name)
	_, ok := v.sendGrant(ctx, g.key, apply(permanentRules+","+rule))
	return g, ok
}

// runRevocations repeatedly grants access in one way, uses it, revokes it, and tries it on every node (I16).
func (v *workloadClient) runRevocations(ctx context.Context, kind int) {
	var revoked []grant
	for round := 0; ctx.Err() == nil; round++ {
		g, ok := grantKinds[kind](v, ctx, round)
		if !ok {
			harness.Sleep(ctx, time.Second)
			continue
		}
		g.logins = v.logIn(ctx, g)
		v.useGrant(ctx, g, false)
		harness.Sleep(ctx, grantTime)
		v.retryUntilCertain(ctx, func() bool {
			_, o := v.do(ctx, check.Operation{Class: check.Administer, Kind: check.AccessRevoke, Repo: policyHistory, Key: g.key}, g.revoke)
			v.checkStatus(o, http.StatusOK, http.StatusConflict, http.StatusNotFound) // 404: an earlier attempt succeeded
			return o.Outcome == check.Done || o.Status == http.StatusNotFound
		})
		v.useGrant(ctx, g, true)
		revoked = append(revoked[max(0, len(revoked)+1-revokedGrants):], g)
		v.useGrant(ctx, revoked[v.rng.IntN(len(revoked))], false)
	}
}

// logIn returns the Authorization headers of a grant.
func (v *workloadClient) logIn(ctx context.Context, g grant) []string {
	logins := []string{g.account.BasicAuth()}
	a, o := v.do(ctx, check.Operation{Class: check.Login, Kind: "login", Repo: policyHistory, Key: g.key},
		request{method: http.MethodGet, path: tokenPath(&url.URL{Path: grantedTag}), header: http.Header{"Authorization": logins}})
	v.checkStatus(o, http.StatusOK, http.StatusUnauthorized) // 401: a delayed rotation has replaced the secret
	var granted struct{ Token string }
	if o.Outcome == check.Done && json.Unmarshal(a.Body, &granted) == nil {
		logins = append(logins, "Bearer "+granted.Token)
	}
	return logins
}

// useGrant pulls by tag, pulls by digest and pushes concurrently, on every node or on one endpoint.
func (v *workloadClient) useGrant(ctx context.Context, g grant, everyNode bool) {
	targets := v.workload.testbed.endpoints()
	if !everyNode || *chaosBalanced {
		name, addr := v.pickEndpoint()
		targets = []endpoint{{name: name, addr: addr}}
	}
	var group sync.WaitGroup
	for _, d := range targets {
		for class, r := range map[string]request{
			check.PullByTag:    getManifest(grantedRepo, "latest"),
			check.PullByDigest: getManifest(grantedRepo, harness.DigestOf(policyAnchor)),
			check.WriteTag:     putManifest(grantedRepo, "latest", policyAnchor),
		} {
			r.header.Set("Authorization", g.logins[v.rng.IntN(len(g.logins))])
			group.Go(func() {
				o := check.Operation{Node: d.name, Class: class, Kind: check.AccessUse, Repo: policyHistory, Key: g.key}
				_, o = v.send(ctx, d.addr, o, r)
				v.checkStatus(o, http.StatusOK, http.StatusCreated, http.StatusUnauthorized, http.StatusForbidden)
			})
		}
	}
	group.Wait()
}
