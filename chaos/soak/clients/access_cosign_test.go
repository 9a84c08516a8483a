package clients

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const signingRules = `
rules:
  - {name: releasers, who: ["user:ann"], role: maintainer, repositories: [team/**]}
  - {name: builds, who: ["robot:ci"], role: developer, repositories: [team/**], tags: [dev-*]}
protect:
  - {name: releases, repositories: ["**"], tags: [v*], move: nobody, delete: nobody}
`

// TestSigningNeedsTagPermission verifies that access to cosign's sha256-….sig tag follows the image's tags. A robot
// limited to dev-* can sign its builds but not a release. Signatures can be added to an image with an immutable tag, but
// not deleted.
func TestSigningNeedsTagPermission(t *testing.T) {
	t.Parallel()
	s, ctx := harness.NewTLSCluster(t, signingRules, "ann"), t.Context()
	signer := func(who harness.Account) clienttools.Cosign {
		c := clienttools.NewCosign(t, s.BalancerAddr)
		c.Env = append(append(c.Env, s.ClientEnv...), "DOCKER_CONFIG="+filepath.Join(c.Home, ".docker"))
		_, err := c.Run(ctx, "login", "-u", who.Name, "-p", who.Password, s.BalancerAddr)
		harness.Must(t, err)
		return c
	}
	name := func(image harness.TinyImage) string {
		return s.BalancerAddr + "/" + image.Repo + "@" + harness.DigestOf(image.Manifest)
	}
	signs := func(c clienttools.Cosign, image harness.TinyImage, bundles ...bool) {
		for _, bundle := range bundles {
			harness.Must(t, c.Sign(ctx, name(image), bundle))
			harness.Must(t, c.Verify(ctx, name(image), c.PublicKeyFile, bundle))
		}
	}
	expectDenied := func(c clienttools.Cosign, image harness.TinyImage, reason string) {
		err := c.Sign(ctx, name(image), false)
		t.Logf("signing %s: %v", image.Tag, err)
		if !strings.Contains(fmt.Sprint(err), reason) || c.Verify(ctx, name(image), c.PublicKeyFile, false) == nil {
			t.Errorf("signing %s: want no signature, and an error that contains %q", image.Tag, reason)
		}
	}
	ci, client := s.Nodes[0].RotateRobot("ci"), s.Client.WithAuth(harness.User("ann").BasicAuth())
	robot, ann, annsOtherKey := signer(ci), signer(harness.User("ann")), signer(harness.User("ann"))
	build, release := s.Client.WithAuth(ci.BasicAuth()).PushTiny(t, harness.TeamRepo, "dev-1"), client.PushTiny(t, harness.TeamRepo, "v1")

	signs(ann, build, false)
	signs(robot, build, false, true) // moves the signature tag
	expectDenied(robot, release, "rule builds allows only the tags dev-*")
	signs(ann, release, false)
	signs(annsOtherKey, release, false)
	harness.Must(t, client.Check(ctx, http.StatusForbidden, http.MethodDelete, strings.Replace(release.DigestPath(), ":", "-", 1)+".sig", "rule releases"))
	harness.Must(t, ann.Verify(ctx, name(release), ann.PublicKeyFile, false))
	signs(annsOtherKey, release, true) // a referrer has no tag
}
