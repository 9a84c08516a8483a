package pkgindex

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestAVulnerabilityIsFoundByTheSourcePackageInItsOwnImage(t *testing.T) {
	simulate(t, func(r *registry) {
		image := r.image("app", "v1")
		r.attach("app", image, withURL("liblzma5", "pkg:deb/debian/liblzma5@5.6.0?upstream=xz-utils"))
		r.report("app", image, "add "+inLiblzma)
		r.report("other", r.image("other", "v1"), "")
		v := r.ledger.State().View()
		defer v.Close()
		rights, err := v.Access().Rights(policy.Identity{})
		r.must(err)
		for text, want := range map[string]int{"xz": 1, "pkg:deb/debian/xz-utils@5.6": 1, "xz@5.4": 0, "liblzma": 2} {
			q, err := meta.SearchedPackages(text)
			r.must(err)
			var page meta.Page[meta.FoundImage]
			c, err := r.index.WithAliases(r.Context(), v, func(string) bool { return true }, *q, func(a meta.PackageAliases) (err error) {
				limits := meta.SearchQuery{Size: 9, Spent: func() bool { return false }}
				page, err = v.Browse(rights).Images(meta.ImageQuery{SearchQuery: limits, Text: text, Aliases: a}, 0)
				return err
			})
			if err != nil || len(page.Items) != want || c.GetUnlisted() != 1 {
				r.Errorf("%s: got %d images, %v and %v, want %d", text, len(page.Items), c, err, want)
			}
		}
	})
}

func TestUndecidedImagesAreCountedOnlyInCoveredRepositories(t *testing.T) {
	simulate(t, func(r *registry) {
		for _, repository := range []string{"app", "secret/app"} {
			r.attach(repository, r.image(repository, "unknown"), withURL("ldap", "pkg:maven/org.acme/ldap@UNKNOWN"))
			r.attach(repository, r.image(repository, "guessed"), withURL("ldap", "pkg:maven/guess/ldap@3"))
		}
		for name, want := range map[string]string{
			"ldap": "2 0 0 false", "org.acme:ldap@3": "1 1 1 false", "pkg:maven/org.acme/ldap@4": "1 1 0 false",
			"ldap xz": "0 0 0 true", "ldap-3.0": "0 0 0 true", "pkg:mvn/guess/ldap": "0 0 0 true",
		} {
			res, err := r.search(fmt.Sprintf("name: %q", name), 9)
			r.must(err)
			c := res.GetCoverage()
			if got := fmt.Sprint(len(res.GetImages()), c.GetUnknownVersion(), c.GetOtherGroup(), c.GetAmbiguous()); got != want {
				r.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	})
}

func TestImagesWithASimilarNameAreCounted(t *testing.T) {
	simulate(t, func(r *registry) {
		r.listed("app", "v1", "log4j-core@2", "log4j-api@2", "expat@2", "xz-libs@5", "next@15")
		for name, want := range map[string]int64{
			"Log4j2": 1, "libexpat1": 1, "xz-utils": 1, "Next.js": 1, "log4j-core": 0, "libexpat@3": 0, "lib*": 0, "utils": 0,
		} {
			res, err := r.search(fmt.Sprintf("name: %q", name), 9)
			r.must(err)
			if got := res.GetCoverage().GetOtherGroup(); got != want {
				r.Errorf("%s: got %d, want %d", name, got, want)
			}
		}
	})
}
