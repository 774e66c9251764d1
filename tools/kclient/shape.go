package kclient

import "fmt"

// Shape limits the link of host i in both directions. rate is in the notation of
// tc(8), such as "1gbit". Packets that would queue for over 20 ms are dropped.
func (l *Lab) Shape(i int, rate string) error {
	return l.changeQueues(i, "replace", "tbf", "rate", rate, "burst", "256k", "latency", "20ms")
}

// Unshape removes the limit that Shape has set.
func (l *Lab) Unshape(i int) error { return l.changeQueues(i, "delete") }

// changeQueues applies a verb of tc-qdisc to both ends of host i's link.
func (l *Lab) changeQueues(i int, verb string, qdisc ...string) error {
	for namespace, device := range map[string]string{l.namespace(i): "eth0", l.hub(): fmt.Sprintf("v%d", i)} {
		args := []string{"netns", "exec", namespace, "tc", "qdisc", verb, "dev", device, "root"}
		if err := ip(append(args, qdisc...)...); err != nil {
			return err
		}
	}
	return nil
}
