package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// promptForMissing prompts for the values that a plan lacks. It does nothing unless stdin is a terminal.
func promptForMissing(stdin io.Reader, prompts io.Writer, p *Plan, balancerChosen bool) error {
	if len(p.missingFlags()) == 0 || !isTerminal(stdin) {
		return nil
	}
	return withPrompter(stdin.(*os.File), prompts, func(pr *prompter) error { return pr.complete(p, balancerChosen) })
}

func isTerminal(stdin io.Reader) bool {
	in, ok := stdin.(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// withPrompter calls ask with a prompter for the terminal in.
func withPrompter(in *os.File, prompts io.Writer, ask func(*prompter) error) (err error) {
	oldState, err := term.MakeRaw(int(in.Fd())) // in raw mode Ctrl-C ends the input, so the terminal is always restored
	if err != nil {
		return fmt.Errorf("ask at the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(int(in.Fd()), oldState)) }()
	pr := newPrompter(in, prompts)
	if width, height, err := term.GetSize(int(in.Fd())); err == nil && width > 0 {
		pr.err = pr.terminal.SetSize(width, height)
	}
	return ask(pr)
}

// prompter repeats each question until the reply is valid. After a read or write error, it asks no further questions.
type prompter struct {
	terminal *term.Terminal
	err      error
}

func newPrompter(in io.Reader, out io.Writer) *prompter {
	return &prompter{terminal: term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, out}, "")}
}

// complete prompts for the values that no flag has set.
func (pr *prompter) complete(p *Plan, balancerChosen bool) error {
	pr.askList(&p.Hosts, "Addresses or names of the hosts", "", checkHost)
	pr.askList(&p.Names, "Name that clients use, as HOST[:PORT]", "", checkName)
	if !balancerChosen {
		p.Balancer = ""
		pr.askText(&p.Balancer, "Balancer: "+BalancerKinds, HAProxy, checkKind)
	}
	if p.Balancer != none {
		pr.askList(&p.From, "Addresses that the load balancer connects from", p.namedAddress(), checkRange)
	}
	for _, s := range p.Stores() {
		pr.askStore(s)
	}
	if p.EndsTLS() || p.KeyFile != "" {
		pr.askText(&p.CertificateFile, "Certificate file", "", checkExists)
	} else {
		pr.askText(&p.CertificateFile, "Certificate file (empty: the cluster issues one)", "", optional(checkExists))
	}
	if p.CertificateFile != "" {
		pr.askText(&p.KeyFile, "Private key file", "", checkExists)
	}
	if p.Standby {
		pr.askText(&p.ClusterSecretFile, "Cluster secret file of the primary site", "", checkExists)
		pr.askText(&p.HtpasswdFile, "htpasswd file of the primary site (empty: it has none)", "", optional(checkExists))
	} else {
		pr.askText(&p.User, "First user", "", checkUser)
	}
	for !p.Standby && p.PasswordFile == "" && pr.err == nil {
		p.password = pr.askSecret("Password (empty: one is generated)")
		if p.Start && p.password != "" {
			if _, err := auth.HashPassword(p.User, p.password); err != nil {
				pr.reject(err)
				continue
			}
		}
		if p.password == "" || p.password == pr.askSecret("Again") {
			break
		}
		pr.reject(errors.New("the passwords do not match"))
	}
	pr.askAccess(p)
	if errors.Is(pr.err, io.EOF) {
		pr.terminal.SetPrompt("")
		_, _ = fmt.Fprintln(pr.terminal) // clears the prompt
		return errors.New("setup was canceled; no files were written")
	}
	return pr.err
}

// askAccess prompts for the first admin, the console, remote administration, the public URL and an identity provider.
func (pr *prompter) askAccess(p *Plan) {
	if !p.Standby && !p.Start && len(p.Admins) == 0 &&
		pr.confirm("Make "+p.User+" the first admin, so that other users need a project or an access rule") {
		p.Admins = []string{p.User}
	}
	pr.askList(&p.ProjectCreators,
		"Who may create projects, such as everybody or group:NAME (empty: only admins)", "", optional(policy.CheckCreator))
	p.Console = p.Console || len(p.ConsoleAllow) > 0 || pr.confirm("Serve the web console")
	pr.askList(&p.AdminAllow, "Networks that may administer remotely (empty: commands work only on a node)", "", optional(checkNetwork))
	if pr.err == nil && checkName(p.Names[0]) == nil {
		pr.askText(&p.URL, "Public URL", p.defaultURL(), checkURL)
	}
	var provider string
	if !p.LDAP.isUsed() && !p.OIDC.isUsed() {
		pr.askText(&provider, "Identity provider: ldap, oidc or none", none, oneOf("ldap", "oidc", none))
	}
	if l := &p.LDAP; provider == "ldap" || l.isUsed() {
		pr.askList(&l.URLs, "LDAP servers, such as ldaps://ldap.example.com", "", hasScheme("ldaps", "ldap"))
		pr.askText(&l.Profile, "LDAP: kind of directory, openldap or activedirectory", "openldap", oneOf("openldap", "activedirectory"))
		pr.askText(&l.CAFile, "LDAP: CA certificate file (empty: the system's CAs)", "", optional(checkExists))
		pr.askText(&l.BindDN, "LDAP: DN of the service account (empty: anonymous searches)", "", acceptAny)
		for l.BindDN != "" && l.PasswordFile+l.password == "" && pr.err == nil {
			l.password = pr.askSecret("LDAP: password of the service account")
		}
		pr.askText(&l.UsersBase, "LDAP: base DN of the users", "", required)
		pr.askText(&l.GroupsBase, "LDAP: base DN of the groups (empty: no groups)", "", acceptAny)
	}
	if o := &p.OIDC; provider == "oidc" || o.isUsed() {
		pr.askText(&o.Issuer, "OIDC: issuer URL", "", hasScheme("https", "http"))
		pr.askText(&o.CAFile, "OIDC: CA certificate file (empty: the system's CAs)", "", optional(checkExists))
		pr.askText(&o.ClientID, "OIDC: client ID", "", required)
		pr.askList(&o.Allow, "OIDC: claims that users must have, such as groups=staff", "", checkClaim)
		pr.askList(&o.Scopes, "OIDC: scopes", "email,profile", required)
	}
}

// confirm asks a question whose default reply is yes.
func (pr *prompter) confirm(question string) bool {
	var reply string
	pr.askText(&reply, question+"? yes or no", "yes", func(reply string) error {
		return oneOf("yes", "y", "no", "n")(strings.ToLower(reply))
	})
	return strings.HasPrefix(strings.ToLower(reply), "y")
}

func (pr *prompter) askStore(s StoreSection) {
	of := map[string]string{"replica": "Replica: ", "marker": "Marker location: "}[s.Name]
	if s.Mount == "" {
		pr.askText(&s.Bucket, of+"S3 bucket for the layers, azure://CONTAINER or gs://BUCKET (empty: a shared mount)",
			"", optional(func(reply string) error {
				_, name := splitBucket(reply)
				return checkBucket(name)
			}))
	}
	if s.Bucket == "" {
		pr.askText(&s.Mount, of+"Directory that every host mounts", "", checkPath)
		return
	}
	s.deriveDriver()
	switch s.Driver {
	case "azure":
		pr.askText(&s.Account, of+"Storage account", "", required)
		if s.SecretKeyFile == "" && pr.err == nil {
			s.SecretKey = pr.askSecret(of + "Account key (empty: a managed identity)")
		}
		return
	case "gcs":
		pr.askText(&s.SecretKeyFile, of+"JSON key file (empty: the service account of the hosts)", "", optional(checkExists))
		return
	}
	pr.askText(&s.Endpoint, of+"URL of the object store (empty: Amazon S3)", "", acceptAny)
	pr.askText(&s.Region, of+"Region", "us-east-1", acceptAny)
	pr.askText(&s.AccessKey, of+"Access key (empty: an instance role)", "", acceptAny)
	for s.AccessKey != "" && s.SecretKeyFile == "" && s.SecretKey == "" && pr.err == nil {
		s.SecretKey = pr.askSecret(of + "Secret key")
	}
}

func (pr *prompter) askText(into *string, question, fallback string, check func(string) error) {
	if fallback != "" {
		question += " [" + fallback + "]"
	}
	pr.terminal.SetPrompt(question + ": ")
	for *into == "" && pr.err == nil {
		var line string
		line, pr.err = pr.terminal.ReadLine()
		line = cmp.Or(strings.TrimSpace(line), fallback)
		if err := check(line); err != nil {
			pr.reject(err)
			continue
		}
		*into = line
		return
	}
}

func (pr *prompter) askList(into *[]string, question, fallback string, check func(string) error) {
	split := func(line string) []string { return strings.Fields(strings.ReplaceAll(line, ",", " ")) }
	line := strings.Join(*into, ",")
	pr.askText(&line, question, fallback, func(line string) error {
		if len(split(line)) == 0 {
			return check("")
		}
		return checkEach(split(line), check)
	})
	*into = split(line)
}

func (pr *prompter) askSecret(question string) (reply string) {
	reply, pr.err = pr.terminal.ReadPassword(question + ": ")
	return reply
}

func (pr *prompter) reject(reason error) {
	if pr.err == nil {
		_, pr.err = fmt.Fprintf(pr.terminal, "  %s\n", reason)
	}
}

func acceptAny(string) error { return nil }

func required(reply string) error {
	if reply == "" {
		return errors.New("a value is required")
	}
	return nil
}

func oneOf(choices ...string) func(string) error {
	return func(reply string) error {
		if !slices.Contains(choices, reply) {
			return fmt.Errorf("got %q, expected one of: %s", reply, strings.Join(choices, ", "))
		}
		return nil
	}
}

func checkExists(path string) error {
	_, err := os.Stat(path)
	return err
}

func optional(check func(string) error) func(string) error {
	return func(reply string) error {
		if reply == "" {
			return nil
		}
		return check(reply)
	}
}
