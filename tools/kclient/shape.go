package kclient

import "fmt"

// Shape limits the link of host i in both directions. rate is in the notation of
// tc(8), such as "1gbit". Packets that would queue for over 20 ms are dropped.
func (l *Lab) Shape(i int, rate string) error {
	for namespace, device := range map[string]string{l.namespace(i): "eth0", l.hub(): fmt.Sprintf("v%d", i)} {
		err := ip("netns", "exec", namespace, "tc", "qdisc", "replace", "dev", device, "root", "tbf", "rate", rate, "burst", "256k", "latency", "20ms")
		if err != nil {
			return err
		}
	}
	return nil
}
