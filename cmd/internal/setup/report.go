package setup

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// Report lists the written files and the remaining installation steps. It includes the password only if that was
// generated.
type Report struct {
	Dir      string   `json:"dir"`
	Files    []string `json:"files"`
	Registry string   `json:"registry"`
	User     string   `json:"user"`
	Password string   `json:"password,omitempty"`
	Steps    []step   `json:"steps"`
	// Node and Tokens are the first node and the join tokens of a plan with Start. The caller sets them.
	Node   *Node    `json:"node,omitempty"`
	Tokens []string `json:"tokens,omitempty"`
}

type step struct {
	Text     string   `json:"text"`
	Commands []string `json:"commands"`
}

// report builds the report. groupReadable reports that the nodes' group can already read the files.
func (p *Plan) report(files []file, groupReadable bool) Report {
	r := Report{Dir: p.Dir, User: p.User, Registry: p.registry()}
	if p.passwordGenerated {
		r.Password = p.password
	}
	var forNodes []string
	for _, f := range files {
		r.Files = append(r.Files, f.name)
		if f.forNodes {
			forNodes = append(forNodes, f.name)
		}
	}
	if p.Start {
		r.Steps = p.stepsAfterStart()
		return r
	}
	names := strings.Join(forNodes, " ")
	r.Steps = []step{
		{"Install Pontoon on " + strings.Join(p.Hosts, ", ") + ". Copy the node files to every other HOST", []string{p.copyCommand(names)}},
		p.startStep(names, groupReadable),
	}
	r.Steps = append(r.Steps, p.readySteps()...)
	if b, ok := balancers()[p.Balancer]; ok {
		r.Steps = append(r.Steps, p.balancerSteps(b)...)
	}
	if p.OIDC.isUsed() {
		r.Steps = append(r.Steps, p.redirectStep())
	}
	r.Steps = append(r.Steps, p.clientStep())
	if p.Console && !p.Standby { // A standby has no console until a failover.
		r.Steps = append(r.Steps, p.consoleSteps()...)
	}
	return r
}

// registry returns the HOST[:PORT] that clients use in image names.
func (p *Plan) registry() string {
	name := net.JoinHostPort(p.Names[0], strconv.Itoa(p.Port))
	if !strings.ContainsAny(p.Names[0], ".:") { // without a dot or port, docker would take it for a Docker Hub user
		return name
	}
	return strings.TrimSuffix(name, ":"+strconv.Itoa(httpsPort))
}

// copyCommand returns a shell command that copies files to another host. It keeps group and mode, and never replaces a
// file.
func (p *Plan) copyCommand(names string) string {
	dir := suggest.ShellWord(p.Dir)
	return fmt.Sprintf("tar -cC %s %s | ssh root@HOST %s", dir, names, suggest.ShellWord("mkdir -p "+dir+" && tar -xkC "+dir))
}

// usesSystemConfig reports whether the configuration is at the path that the systemd unit and the commands use by
// default.
func (p *Plan) usesSystemConfig() bool { return p.Path(configFile) == config.SystemConfig }

func (p *Plan) startStep(names string, groupReadable bool) step {
	s := step{Text: "On each host, start the node"}
	mounts := strings.Join(p.Mounts(), " and ")
	if mounts != "" {
		s.Text = "On each host, mount the same shared file system at " + mounts + ", and start the node"
	}
	if !p.usesSystemConfig() {
		if mounts != "" {
			s.Text = "The node's user needs the same uid on all hosts, and must own " + mounts +
				". If you run the node with systemd, copy " +
				p.Path(mountFile) + " into /etc/systemd/system/UNIT.service.d. " + s.Text
		}
		s.Commands = []string{"pontoon serve " + suggest.ShellWord(p.Path(configFile))}
		return s
	}
	if !groupReadable {
		s.Commands = append(s.Commands, fmt.Sprintf("cd %s && chgrp pontoon %s && chmod 0640 %[2]s", p.Dir, names))
	}
	if mounts != "" {
		s.Text = "The user pontoon needs the same uid on all hosts. " + s.Text
		for _, mount := range p.Mounts() {
			s.Commands = append(s.Commands, "chown pontoon: "+suggest.ShellWord(mount))
		}
		s.Commands = append(s.Commands,
			"install -D -m 0644 -t /etc/systemd/system/pontoon.service.d "+p.Path(mountFile)+" && systemctl daemon-reload")
	}
	s.Commands = append(s.Commands, "systemctl enable --now pontoon")
	return s
}

func (p *Plan) configFlag() string {
	if p.usesSystemConfig() {
		return ""
	}
	return " --config " + suggest.ShellWord(p.Path(configFile))
}

func (p *Plan) redirectStep() step {
	uris := "http://127.0.0.1/callback"
	if p.Console {
		uris += " and " + p.publicURL() + "/ui/login/callback/" + oidcName
	}
	return step{"At the OIDC provider, make the client a public (native) one, and allow redirects to " + uris, []string{}}
}

func (p *Plan) consoleSteps() []step {
	rules := fmt.Sprintf(`rules: [{name: admins, who: %q, role: admin, repositories: "**"}]`, "user:"+p.User)
	visit := "In a browser, log in at " + p.publicURL() + "/ui/"
	if p.CertificateFile == "" {
		visit = "Import " + authorityFile + " into your browser as a certificate authority, and log in at " + p.publicURL() + "/ui/"
	}
	if len(p.Admins) > 0 {
		return []step{{visit, []string{}}}
	}
	return []step{
		{
			"On a node, make " + p.User + " the first admin, which the console's robot account and cluster pages require. " +
				"Other users then need an access rule",
			[]string{"echo " + suggest.ShellWord(rules) + " | pontoon access apply - --yes --remove-rule initial" + p.configFlag()},
		},
		{visit, []string{}},
	}
}

func (p *Plan) readySteps() []step {
	if p.Standby {
		return []step{{
			"If the primary site encrypts its backups, add its section backup.encryption and its key, and restart the nodes. " +
				"On each host, repeat this command until it succeeds",
			[]string{"pontoon standby status" + p.configFlag()},
		}}
	}
	steps := []step{{"On one of the hosts, wait until the cluster is ready", []string{p.waitCommand()}}}
	if p.Replica != (Store{}) {
		steps = append(steps, step{
			"Keep a copy of " + p.Path(secretFile) + " at another site. Wait until the replica is complete",
			[]string{"pontoon storage status --wait 5m" + p.configFlag()},
		})
	}
	return steps
}

func (p *Plan) waitCommand() string {
	wait := "pontoon status --wait 5m" + p.configFlag()
	if len(p.Hosts) < 3 {
		return wait + "    # fewer than three hosts cannot tolerate a failure"
	}
	return wait + " --tolerance 1"
}

func (p *Plan) balancerSteps(b balancer) []step {
	names := b.file
	if p.EndsTLS() {
		names = strings.Join([]string{b.file, certificateFile, keyFile, authorityFile}, " ")
	}
	return []step{
		{"Install " + b.unit + " on " + strings.Join(p.From, ", ") + ". Copy its files to every other load balancer HOST",
			[]string{p.copyCommand(names)}},
		{"On each load balancer host, replace the configuration",
			[]string{fmt.Sprintf("cp -b %s %s && systemctl restart %s", suggest.ShellWord(p.Path(b.file)), b.installPath, b.unit)}},
	}
}

func (p *Plan) clientStep() step {
	login := "docker login -u " + suggest.ShellWord(cmp.Or(p.User, "USER")) + " " + suggest.ShellWord(p.registry())
	if p.CertificateFile != "" {
		return step{"On a client, log in", []string{login}}
	}
	return step{
		"Copy " + p.Path(authorityFile) + " to each client. Make docker, podman and skopeo trust it, and log in",
		[]string{"install -D -m 0644 " + authorityFile + " " + suggest.ShellWord("/etc/docker/certs.d/"+p.registry()+"/ca.crt"), login},
	}
}

// Print writes the report as text.
func (r Report) Print(w io.Writer) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Wrote into %s: %s\n", r.Dir, strings.Join(r.Files, ", "))
	if r.User != "" {
		fmt.Fprintf(&text, "\nuser: %s\n", r.User)
	}
	if r.Password != "" {
		fmt.Fprintf(&text, "password: %s\nSave this password now: it is not stored in any file.\n", r.Password)
	}
	if len(r.Tokens) > 0 {
		fmt.Fprintf(&text, "\n%s\nEach of these join tokens admits one host within an hour:\n\n%s\n",
			r.Node.Describe(), strings.Join(r.Tokens, "\n\n"))
	}
	for i, s := range r.Steps {
		if len(s.Commands) == 0 {
			fmt.Fprintf(&text, "\n%d. %s\n", i+1, s.Text)
			continue
		}
		fmt.Fprintf(&text, "\n%d. %s:\n     %s\n", i+1, s.Text, strings.Join(s.Commands, "\n     "))
	}
	_, err := io.WriteString(w, text.String())
	return err
}
