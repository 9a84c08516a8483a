package model

import (
	"slices"
	"time"
)

const (
	// codePeriod passes after each TOTP code, so that the next code differs.
	codePeriod    = 30 * time.Second
	recoveryCodes = 10
	// freeGuesses is the number of wrong codes after which all codes may be throttled.
	freeGuesses = 5
)

// credentialKinds returns the operations that the user Name authenticates with a link, or with Password and a code. Mode selects the
// code: totp, recovery, used (the last accepted code), or empty for none.
func credentialKinds() []Kind {
	withSecret := func(g *Gen) Op {
		op, names := generateProof(g), []string{"u1", "u2", "u3"}
		op.Secret = prefer(g, filter(names, func(name string) bool { return g.Site.subject(name) == "" }), names...)
		return op
	}
	return []Kind{
		{Name: "use-link", Weight: 5, Predict: useLink, Generate: func(g *Gen) Op {
			return Op{User: Anonymous, Name: pick(g, localUsers...), From: pick(g, links...), NewPassword: pick(g, passwords...)}
		}},
		{Name: "change-password", Weight: 2, Predict: changePassword, Generate: func(g *Gen) Op {
			op := generateProof(g)
			op.NewPassword = pick(g, without(passwords, []string{op.Password})...)
			return op
		}},
		{Name: "log-in", Weight: 6, Predict: logIn, Generate: withSecret},
		{Name: "create-user-token", Weight: 1, Predict: createUserToken, Generate: withSecret},
		{Name: "enroll", Weight: 2, Predict: enroll, Generate: generateProof},
		{Name: "use-password", Read: true, Predict: usePassword},
		{Name: "open-link", Read: true, Predict: openLink},
	}
}

func generateProof(g *Gen) Op {
	active := filter(keys(g.Site.Accounts), func(name string) bool { return g.Site.Accounts[name].Password != "" })
	op := Op{User: Anonymous, Name: prefer(g, active, localUsers...), Password: pick(g, passwords...)}
	a := g.Site.account(op.Name)
	if a != nil && a.Password != "" && g.chance(90) {
		op.Password = a.Password
	}
	if a != nil && a.Enrolled {
		op.Mode = pick(g, "totp", "recovery", "recovery", "used", "used", "")
	}
	return op
}

func credentialProbes(s *Site) (ops []Op) {
	for _, name := range keys(s.Accounts) {
		for _, password := range s.Accounts[name].Tried {
			ops = append(ops, Op{Kind: "use-password", User: Anonymous, Name: name, Password: password})
		}
		for _, link := range links {
			ops = append(ops, Op{Kind: "open-link", User: Anonymous, Name: name, From: link})
		}
	}
	return ops
}

// openLink opens the link From in the console, which does not use it up.
func openLink(s *Site, p *Prediction, op Op) {
	switch a := s.account(op.Name); {
	case a == nil, a.Link != op.From, a.LinkUntil != 0 && s.passed(a.LinkUntil):
		p.Refuse(SingleUse, Unauthenticated, Refused)
	case s.Disabled["user:"+op.Name] != "":
		p.Refuse(Revocation, Unauthenticated, Refused)
	}
}

func useLink(s *Site, p *Prediction, op Op) {
	openLink(s, p, op)
	p.Commit = func(Result) { s.setPassword(op) }
}

func (s *Site) setPassword(op Op) {
	a := s.account(op.Name)
	a.Password, a.Link = op.NewPassword, ""
	if !slices.Contains(a.Tried, a.Password) {
		a.Tried = append(a.Tried, a.Password)
	}
	s.endLogins(op.Name)
}

// checkPassword returns the user if the password is valid. Otherwise it predicts the failure, and returns nil.
func (s *Site) checkPassword(p *Prediction, op Op, failure Outcome) *Account {
	a := s.account(op.Name)
	switch {
	case s.inFile(op.Name) && op.Password == FilePassword: // only shrinking leads here, by removing the import
		p.Refuse(Absent, Unauthenticated, Refused)
	case a == nil, a.Password != op.Password:
		p.Refuse(OnePassword, failure)
	case s.Disabled["user:"+op.Name] != "":
		p.Refuse(Revocation, failure)
	default:
		return a
	}
	return nil
}

// usePassword logs in as Docker does.
func usePassword(s *Site, p *Prediction, op Op) {
	if a := s.checkPassword(p, op, Unauthenticated); a != nil && a.Enrolled {
		p.Refuse(SecondFactor, Unauthenticated)
	}
}

func createUserToken(s *Site, p *Prediction, op Op) {
	usePassword(s, p, op)
	p.Commit = func(Result) { s.issue(op.Secret, Secret{Subject: "user:" + op.Name}) }
}

// withProof checks the password and the code. If both are valid, it uses the code up and commits the change.
func (s *Site) withProof(p *Prediction, op Op, change func()) {
	a := s.checkPassword(p, op, Unauthenticated)
	p.Commit = func(Result) { change() }
	if a == nil || !a.Enrolled {
		return
	}
	if a.WrongCodes >= freeGuesses {
		p.Tolerate(Unavailable)
	}
	validRecoveryCode := op.Mode == "recovery" && a.RecoveryCodes > 0
	if op.Mode != "totp" && !validRecoveryCode {
		p.Refuse(SecondFactor, Unauthenticated)
		p.Attempt = func() { a.WrongCodes++ }
	}
	p.Commit = func(Result) {
		a.WrongCodes = 0
		if validRecoveryCode {
			a.RecoveryCodes--
		} else {
			s.world.Now += codePeriod
		}
		change()
	}
}

func changePassword(s *Site, p *Prediction, op Op) { s.withProof(p, op, func() { s.setPassword(op) }) }

// logIn issues Secret as `pontoon login` does.
func logIn(s *Site, p *Prediction, op Op) {
	s.withProof(p, op, func() { s.issue(op.Secret, Secret{Subject: "user:" + op.Name, Login: true}) })
}

// enroll logs in to the console without a code, and sets up a second factor.
func enroll(s *Site, p *Prediction, op Op) {
	a := s.checkPassword(p, op, Refused) // the console never responds with 401
	if a != nil && a.Enrolled {
		p.Refuse(SecondFactor, Refused)
	}
	p.Commit = func(Result) {
		a.Enrolled, a.RecoveryCodes, a.WrongCodes = true, recoveryCodes, 0
		s.endLogins(op.Name)
		s.world.Now += codePeriod
	}
}
