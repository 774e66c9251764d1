# An inventory for hawser.yaml with the twelve nodes of docs/hardware.md#twelve-nodes-in-three-racks.
hawser:
  vars:
    hawser_package: "{{ inventory_dir }}/hawser_0.9.0_amd64.deb"
    hawser_config:
      node:
        disks: [/disks/*/hawser]
      listen:
        peer: 10.0.0.0/24
        nfs: [10.0.0.0/24]
        metrics: 10.0.0.0/24
    # Each run applies this cluster file. It has no exports, which would replace those of `hawser export`.
    hawser_cluster:
      volumes:
        - {name: datasets, ec: 4+2}
      addresses:
        - address: 10.0.0.50/24
        - address: 10.0.0.51/24
        - address: 10.0.0.52/24
        - address: 10.0.0.53/24
        - address: 10.0.0.54/24
        - address: 10.0.0.55/24
        - address: 10.0.0.56/24
        - address: 10.0.0.57/24
        - address: 10.0.0.58/24
        - address: 10.0.0.59/24
        - address: 10.0.0.60/24
        - address: 10.0.0.61/24
  children:
    r1:
      vars: {hawser_rack: r1}
      hosts:
        n1: {ansible_host: 10.0.0.11, hawser_host_config: {node: {roles: [meta, nfs, data]}}}
        n2: {ansible_host: 10.0.0.12, hawser_host_config: {node: {roles: [meta, nfs, data]}}}
        n3: {ansible_host: 10.0.0.13, hawser_host_config: {node: {roles: [data]}}}
        n4: {ansible_host: 10.0.0.14, hawser_host_config: {node: {roles: [data]}}}
    r2:
      vars: {hawser_rack: r2}
      hosts:
        n5: {ansible_host: 10.0.0.15, hawser_host_config: {node: {roles: [meta, nfs, data]}}}
        n6: {ansible_host: 10.0.0.16, hawser_host_config: {node: {roles: [meta, nfs, data]}}}
        n7: {ansible_host: 10.0.0.17, hawser_host_config: {node: {roles: [data]}}}
        n8: {ansible_host: 10.0.0.18, hawser_host_config: {node: {roles: [data]}}}
    r3:
      vars: {hawser_rack: r3}
      hosts:
        n9: {ansible_host: 10.0.0.19, hawser_host_config: {node: {roles: [meta, nfs, data]}}}
        n10: {ansible_host: 10.0.0.20, hawser_host_config: {node: {roles: [nfs, data]}}}
        n11: {ansible_host: 10.0.0.21, hawser_host_config: {node: {roles: [data]}}}
        n12: {ansible_host: 10.0.0.22, hawser_host_config: {node: {roles: [data]}}}
