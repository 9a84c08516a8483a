package model

import "slices"

// Packages is the promise of admin/package-search.md.
const Packages Invariant = "a package search covers exactly the images that the caller may pull, with their current SBOMs"

// packageProbes search as each user. They belong to the content feature, whose pushes attach the SBOMs.
func packageProbes() (ops []Op) {
	for _, user := range Users {
		ops = append(ops, Op{Kind: "search-packages", User: user})
	}
	return ops
}

// searchPackages lists each single-platform image as REPOSITORY@IMAGE, again with each tag, and with "found" if it has an SBOM.
func searchPackages(s *Site, p *Prediction, op Op) {
	if !s.login(p, op.User) {
		return
	}
	p.Expect(Packages)
	for _, repo := range filter(keys(s.Repos), func(repo string) bool { return s.can(op.User, "pull", repo) }) {
		r := s.Repos[repo]
		for _, image := range filter(Taggable, func(image string) bool { return r.Manifests[image] && Images[image].Children == nil }) {
			name, lineage := repo+"@"+image, append(r.parents(image), image)
			p.Expect(Packages, name)
			for _, m := range lineage {
				for _, tag := range r.tagsOf(m) {
					p.Expect(Packages, name+" "+tag)
				}
			}
			switch {
			case !slices.ContainsFunc(lineage, func(m string) bool { return r.Manifests["sbom-"+m] }):
			case s.isCache(repo): // it may have the manifest of the SBOM without the layer
				p.Allow(name + " found")
			default:
				p.Expect(Packages, name+" found")
			}
		}
	}
}
