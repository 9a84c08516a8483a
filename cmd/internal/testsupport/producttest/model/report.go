package model

// Reports is the promise of the read-only admin methods whose content the model does not predict.
const Reports Invariant = "a report works in every state, and lists no repository that is hidden from the caller"

// reportKind requests all reports about Repo, Tag and Image. Its values are the errors other than denials, and the other repositories
// that the reports list. The probes that follow check that the requests changed nothing.
func reportKind() Kind {
	return Kind{
		Name: "reports", Weight: 2, Read: true,
		Generate: func(g *Gen) Op {
			repo := g.repo()
			return Op{User: pick(g, Operator, "", ""), Project: projectOf(repo), Repo: repo, Tag: g.tag(repo), Image: g.image(repo)}
		},
		Predict: func(s *Site, p *Prediction, op Op) {
			if !s.login(p, op.User) {
				return
			}
			p.Expect(Reports)
			p.Allow(filter(Repos, func(repo string) bool { return s.can(op.User, "list", repo) || s.can(op.User, "pull", repo) })...)
		},
	}
}
