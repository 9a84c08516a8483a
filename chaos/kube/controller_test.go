package kube

import (
	"fmt"
	"maps"
	"reflect"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const domain = "." + namespace + ".svc.cluster.local"

// kubernetes simulates a cluster that runs one release. The simulation advances only while the test waits in until.
type kubernetes struct {
	t      *testing.T
	net    *network
	api    *apiServer
	values []string
	// pods and pending are keyed by ordinal. A pending pod cannot be scheduled.
	pods    map[int]*pod
	pending map[int]bool
	// claims maps persistent volume claims to their directories.
	claims map[string]string
}

func newKubernetes(t *testing.T) *kubernetes {
	n := newNetwork(t)
	n.names.Store(apiName, []string{n.machine()})
	return &kubernetes{t: t, net: n, api: newAPIServer(t, n.machine()), pods: map[int]*pod{}, pending: map[int]bool{}, claims: map[string]string{}}
}

// upgrade installs or upgrades the release, adding values to all earlier ones.
func (k *kubernetes) upgrade(values string) {
	k.t.Helper()
	k.values = append(k.values, "--set", values)
	k.api.apply(k.values...)
	for _, p := range k.pods {
		k.project(p)
	}
}

func (k *kubernetes) until(what string, check func() error) {
	k.t.Helper()
	eventually(k.t, what, func() error {
		maps.DeleteFunc(k.pods, func(_ int, p *pod) bool { return p.sync() })
		k.reconcile(k.api.release().set())
		k.publish()
		return check()
	})
}

// throughout fails the test unless check succeeds for the whole span.
func (k *kubernetes) throughout(span time.Duration, check func() error) {
	k.t.Helper()
	end := time.Now().Add(span)
	k.until("time to pass", func() error {
		must(k.t, check())
		return unless(time.Now().After(end), "it has not")
	})
}

// reconcile simulates the StatefulSet controller. With the Parallel policy, it deletes all surplus pods at once. A
// rollout waits only for pods with higher ordinals, so it continues while a lower one is down.
func (k *kubernetes) reconcile(set *apps.StatefulSet) {
	replicas := int(*set.Spec.Replicas)
	for i := range replicas {
		if k.pods[i] == nil && !k.pending[i] {
			k.pods[i] = k.newPod(fmt.Sprint(set.Name, "-", i), set.Spec.Template)
		}
		if set.Spec.PodManagementPolicy != apps.ParallelPodManagement && !k.available(i) {
			return
		}
	}
	for i, p := range k.pods {
		if i >= replicas {
			p.delete()
		}
	}
	for i := replicas - 1; i >= 0 && set.Spec.UpdateStrategy.Type != apps.OnDeleteStatefulSetStrategyType; i-- {
		if k.pods[i] != nil && !k.current(i) {
			k.pods[i].delete()
		}
		if !k.available(i) {
			return
		}
	}
}

func (k *kubernetes) available(i int) bool {
	p := k.pods[i]
	return p != nil && !p.ready.IsZero() && time.Since(p.ready) >= seconds(k.api.release().set().Spec.MinReadySeconds)
}

func (k *kubernetes) current(i int) bool {
	return reflect.DeepEqual(k.pods[i].from, k.api.release().set().Spec.Template)
}

// publish updates the endpoints. A headless Service's addresses are stored under its name, and any other Service's
// addresses and ports under its name and port.
func (k *kubernetes) publish() {
	for _, s := range all[*core.Service](k.api.release()) {
		var addrs, targets []string
		for _, p := range k.pods {
			if selects(&meta.LabelSelector{MatchLabels: s.Spec.Selector}, p.from.Labels) && (s.Spec.PublishNotReadyAddresses || !p.ready.IsZero()) {
				addrs, targets = append(addrs, p.addr), append(targets, fmt.Sprint(p.addr, ":", p.port(s.Spec.Ports[0].TargetPort)))
			}
		}
		if s.Spec.ClusterIP == core.ClusterIPNone {
			k.net.names.Store(s.Name+domain, addrs)
		} else {
			k.net.names.Store(fmt.Sprint(s.Name, domain, ":", s.Spec.Ports[0].Port), targets)
		}
	}
}

// rolledOut waits like `kubectl rollout status`, ignoring pending pods.
func (k *kubernetes) rolledOut() {
	k.t.Helper()
	k.until("the rollout", func() error {
		for i, p := range k.pods {
			if !k.available(i) || !k.current(i) {
				return fmt.Errorf("%s is not available, or old", p.name)
			}
		}
		return nil
	})
}

// lose simulates a power failure of a pod's machine. The pod stays pending until the test clears that state.
func (k *kubernetes) lose(i int) {
	k.pods[i].unplug()
	k.pods[i].main.kill()
	delete(k.pods, i)
	k.pending[i] = true
	k.publish()
}
