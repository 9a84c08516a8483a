package chaos

import "strings"

func followWhatChanges(s *site, p *taskPage) {
	s.found()
	h := s.hosts[0]
	known := feedLines(h.must("pontoon events -o json"))
	s.push("other/app", "foreign")
	s.push(teamRepo, "missed")
	values := []string{"PROJECT", "team", "ID", known[len(known)-1].ID}
	if out := s.hosts[1].must(p.command(1, values...)); !strings.Contains(out, `"missed"`) || strings.Contains(out, "other/app") || strings.Contains(out, siteRepo) {
		s.t.Errorf("got\n%s", out)
	}
	h.unit("follower", "exec "+p.command(2, values...))
	h.must("systemctl start follower")
	heard := func(tag string) {
		s.await("the follower to hear of "+tag, func() error {
			s.push(teamRepo, tag) // again, since the follower may not have begun
			_, err := h.try("journalctl -u follower -n 100 | grep " + teamRepo + ":" + tag)
			return err
		})
	}
	heard("before")
	h.must("systemctl restart pontoon")
	heard("after")
}

// tellAReceiver has HAProxy as one that checks the signature.
func tellAReceiver(s *site, p *taskPage) {
	s.configure("")
	s.start()
	receiver := s.host(15)
	receiver.write("home/receiver.cfg", `global
 maxconn 20
frontend receiver
 mode http
 bind :8099
 timeout client 1m
 option http-buffer-request
 log stdout format raw local0
 http-request capture req.body len 2000
 log-format "%ST %hr"
 http-request set-var(txn.sum) req.body,hmac(sha256,a2V5),hex,lower
 http-request return status 200 if { req.hdr(X-Signature),regsub(^sha256=,),strcmp(txn.sum) eq 0 }
 http-request return status 401
`, 0o644)
	receiver.unit("receiver", "exec "+need(s.t, "haproxy")+" -db -f receiver.cfg")
	receiver.must("systemctl start receiver")
	h := s.hosts[0]
	create := func(name, key string) (test string) {
		h.write("home/key.txt", key+"\n", 0o600)
		values := []string{"PROJECT", "team", "NAME", name, "URL", "http://" + receiver.addr + ":8099/", "FORMAT", "harbor", "FILE", "key.txt"}
		h.must(p.command(1, values...))
		return p.command(2, values...)
	}
	h.says(create("wrong", "another"), "401")
	h.must("pontoon webhook delete team/wrong --yes")
	h.says(create("ci", "key"), "200 OK")
	s.push(teamRepo, "told")
	receiver.says("journalctl -u receiver -n 100 | grep ^200", siteName+"/"+teamRepo+":told")
	h.says(p.command(1, "PROJECT", "team", "NAME", "own", "URL", "http://"+s.hosts[1].addr+"/", "FORMAT", "harbor", "FILE", "key.txt"), p.quoted("the cluster's own"))
}
