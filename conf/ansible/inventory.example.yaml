# An inventory for hawser.yaml; see docs/automation.md#installing-with-ansible. A host's name becomes its node's name.
hawser:
  vars:
    hawser_package: "{{ inventory_dir }}/hawser_0.9.0_amd64.deb"
    # The settings of /etc/hawser/hawser.yaml. Each node finds its own disks and its address in the subnet.
    hawser_config:
      node:
        disks: [/disks/*/hawser]
      listen:
        peer: 10.0.0.0/24
        nfs: [10.0.0.0/24]
        metrics: 10.0.0.0/24
    # Each run applies this cluster file. It has no exports, which would replace those of `hawser export`.
    hawser_cluster:
      addresses:
        - address: 10.0.0.50/24
        - address: 10.0.0.51/24
        - address: 10.0.0.52/24
  children:
    r1:
      vars: {hawser_rack: r1}
      hosts:
        n1: {ansible_host: 10.0.0.11}
    r2:
      vars: {hawser_rack: r2}
      hosts:
        n2: {ansible_host: 10.0.0.12}
    r3:
      vars: {hawser_rack: r3}
      hosts:
        n3: {ansible_host: 10.0.0.13}
