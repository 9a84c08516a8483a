package setup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// haproxyUnit is the systemd unit that runs HAProxy with the generated configuration.
const haproxyUnit = "pontoon-haproxy.service"

// choosePassword reads or generates the first user's password, unless a prompt has set it.
func (p *Plan) choosePassword() (err error) {
	if p.PasswordFile != "" {
		p.password, err = readLine(p.PasswordFile)
		return flagError("--password-file", err)
	}
	if p.password == "" {
		p.password, p.passwordGenerated = rand.Text(), true
	}
	return nil
}

// deriveFirstAdmin completes a plan with Start. The first user becomes the first of bootstrap.admins, which the cluster creates.
func (p *Plan) deriveFirstAdmin() (err error) {
	if len(p.Admins) > 0 && !p.userIsAdmin() {
		return fmt.Errorf("--admin: must include %s, because --start creates the first user as an admin", p.User)
	}
	others := slices.DeleteFunc(p.Admins, func(admin string) bool { return strings.TrimPrefix(admin, policy.KindUser) == p.User })
	p.Admins = append([]string{p.User}, others...)
	p.URL = p.publicURL() // for the links of new users
	if err := p.choosePassword(); err != nil {
		return err
	}
	p.PasswordHash, err = auth.HashPassword(p.User, p.password)
	return err
}

// FirstNode validates the files of Run against this host and the store, and prepares the node to create the cluster. After an
// error it removes the files, so that the operator can repeat the command.
func (p *Plan) FirstNode(ctx context.Context, r *Report, host config.Host) (_ *Node, err error) {
	defer func() {
		if err != nil {
			for _, name := range r.Files {
				err = errors.Join(err, os.Remove(p.Path(name)))
			}
		}
	}()
	body, err := readFile(p.Path(configFile))
	if err != nil {
		return nil, err
	}
	node, err := parseNode(ctx, p.Path(configFile), body, host)
	if err != nil {
		return nil, err
	}
	node.settings.FirstNode = true
	if err := node.checkNew(ctx, config.Asked); err != nil {
		return nil, err
	}
	return node, node.markFirst()
}

// stepsAfterStart returns the steps that remain when the first node runs.
func (p *Plan) stepsAfterStart() []step {
	joinStep := step{"On each other host, install Pontoon, run this command and paste one of the tokens", []string{"pontoon cluster join"}}
	if !p.usesSystemConfig() {
		joinStep.Commands[0] += " --dir " + suggest.ShellWord(p.Dir)
	}
	if mounts := strings.Join(p.Mounts(), " and "); mounts != "" {
		joinStep.Text = "All hosts must mount " + mounts + ", and have the same uid for the node's user. " + joinStep.Text
	}
	steps := []step{joinStep}
	if p.Balancer == HAProxy {
		steps = append(steps, step{
			"On " + strings.Join(p.From, ", ") + ", install and start HAProxy. Another host needs copies of haproxy.cfg and " + haproxyUnit,
			[]string{"systemctl enable --now " + suggest.ShellWord(p.Path(haproxyUnit))},
		})
	} else if b, ok := balancers()[p.Balancer]; ok {
		steps = append(steps, p.balancerSteps(b)...)
	}
	if p.OIDC.isUsed() {
		steps = append(steps, p.redirectStep())
	}
	steps = append(steps,
		step{"Create a user, and pass on the link that is printed", []string{"pontoon user create NAME" + p.configFlag()}},
		step{"Keep a copy of " + p.Path(secretFile) + " at another site, because backups do not include it", []string{}})
	if p.Console {
		steps = append(steps, p.consoleSteps()...)
	}
	return steps
}
