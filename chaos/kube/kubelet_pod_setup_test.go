package kube

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
)

// newPod sets up a pod from a template and starts its container.
func (k *kubernetes) newPod(name string, from core.PodTemplateSpec) *pod {
	if len(from.Spec.Containers) != 1 || len(from.Spec.InitContainers) > 0 {
		k.t.Fatal("only pods of one container are acted out")
	}
	p := &pod{container: k.net.container(name), from: from, spec: from.Spec.Containers[0], projected: map[string]*core.ProjectedVolumeSource{}}
	p.fromImage(p.spec.Image)
	who := from.Spec.SecurityContext
	p.user.Uid, p.user.Gid, p.user.Groups = uint32(*who.RunAsUser), uint32(*who.RunAsGroup), []uint32{uint32(*who.FSGroup)}
	for _, m := range p.spec.VolumeMounts {
		if m.SubPath != "" {
			k.t.Fatalf("%s has a subPath, so it would never change", m.MountPath)
		}
		p.mount(k.volume(p, m.Name), m.MountPath, m.ReadOnly)
	}
	k.project(p)
	k.account(p)
	p.environment()
	k.firewall(p)
	if *p.spec.SecurityContext.ReadOnlyRootFilesystem {
		p.seal("/")
	}
	p.boot()
	return p
}

// volume returns the directory of a pod's volume. Like a new disk, it is owned by root and the pod's fsGroup.
func (k *kubernetes) volume(p *pod, name string) string {
	dir, claim := folder(k.t, 0, int(p.user.Groups[0]), 0o775|os.ModeSetgid), ""
	for _, c := range k.api.release().set().Spec.VolumeClaimTemplates {
		if c.Name == name {
			claim = name + "-" + p.name
		}
	}
	for _, v := range p.from.Spec.Volumes {
		switch {
		case v.Name != name:
		case v.EmptyDir != nil:
			return dir
		case v.Projected != nil:
			p.projected[dir] = v.Projected
			return dir
		case v.PersistentVolumeClaim != nil:
			if claim = v.PersistentVolumeClaim.ClaimName; k.claims[claim] == "" {
				named[*core.PersistentVolumeClaim](k.t, k.api.release(), claim)
			}
		}
	}
	if claim == "" {
		k.t.Fatalf("%s has no volume %s", p.name, name)
	}
	if k.claims[claim] == "" {
		k.claims[claim] = dir
	}
	return k.claims[claim]
}

// project writes the current ConfigMaps and Secrets into a pod's volumes.
func (k *kubernetes) project(p *pod) {
	for dir, v := range p.projected {
		for _, source := range v.Sources {
			for name, text := range k.files(source) {
				write(k.t, filepath.Join(dir, name), text, os.FileMode(*v.DefaultMode))
			}
		}
	}
}

func (k *kubernetes) files(source core.VolumeProjection) map[string]string {
	if source.ConfigMap != nil {
		return named[*core.ConfigMap](k.t, k.api.release(), source.ConfigMap.Name).Data
	}
	files, secret := map[string]string{}, named[*core.Secret](k.t, k.api.release(), source.Secret.Name)
	for _, item := range source.Secret.Items {
		text, there := secret.Data[item.Key]
		must(k.t, unless(there, "the Secret %s has no key %s", secret.Name, item.Key))
		files[item.Path] = string(text)
	}
	return files
}

func (k *kubernetes) account(p *pod) {
	p.env = append(p.env, "KUBERNETES_SERVICE_HOST="+apiName, "KUBERNETES_SERVICE_PORT="+k.api.port)
	account := named[*core.ServiceAccount](k.t, k.api.release(), p.from.Spec.ServiceAccountName)
	if mounted := p.from.Spec.AutomountServiceAccountToken; mounted == nil || *mounted {
		for name, text := range map[string]string{"token": account.Name, "namespace": namespace, "ca.crt": k.api.ca} {
			write(k.t, p.root+"/var/run/secrets/kubernetes.io/serviceaccount/"+name, text, 0o644)
		}
	}
}

// environment sets the pod's variables, expanding $(NAME) references to earlier ones.
func (p *pod) environment() {
	var known []string
	for _, e := range p.spec.Env {
		value := strings.NewReplacer(known...).Replace(e.Value)
		if e.ValueFrom != nil {
			value = map[string]string{"metadata.name": p.name, "status.podIP": p.addr}[e.ValueFrom.FieldRef.FieldPath]
			must(p.t, unless(value != "", "%s is from a field that is not acted out", e.Name))
		}
		p.env, known = append(p.env, e.Name+"="+value), append(known, "$("+e.Name+")", value)
	}
}

// firewall enforces the network policy with iptables. The kubelet is always allowed, and every caller except the outside
// client is assumed to have this pod's labels.
func (k *kubernetes) firewall(p *pod) {
	rule := func(format string, args ...any) {
		run(k.t, "ip netns exec "+p.namespace+" iptables -w -A INPUT "+format, args...)
	}
	peers := func(from networking.NetworkPolicyPeer) bool {
		return from.NamespaceSelector == nil && selects(from.PodSelector, p.from.Labels)
	}
	for _, policy := range all[*networking.NetworkPolicy](k.api.release()) {
		if !selects(&policy.Spec.PodSelector, p.from.Labels) {
			continue
		}
		rule("-s %s,127.0.0.1 -j ACCEPT", k.net.machine())
		rule("-p tcp ! --syn -j ACCEPT")
		for _, in := range policy.Spec.Ingress {
			for _, port := range in.Ports {
				if len(in.From) == 0 {
					rule("-p %s --dport %d -j ACCEPT", *port.Protocol, p.port(*port.Port))
				} else if slices.ContainsFunc(in.From, peers) {
					rule("! -s %s -p %s --dport %d -j ACCEPT", k.net.stranger(), *port.Protocol, p.port(*port.Port))
				}
			}
		}
		rule("-j DROP")
	}
}
