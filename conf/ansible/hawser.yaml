# Installs, forms, grows and upgrades a secure cluster; see docs/ansible.md.
#
#     ansible-playbook -i inventory.yaml hawser.yaml
#
# Each step asks the nodes what is left to do, so an interrupted run can simply be repeated.

- name: Install and configure the nodes
  hosts: hawser
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Combine the node's settings
      ansible.builtin.set_fact:
        hawser_settings: >-
          {{ {'node': {'name': inventory_hostname, 'rack': hawser_rack | default('') | string}}
             | combine(hawser_config, hawser_host_config | default({}), recursive=true) }}

    - name: Check that a new node's disks are mounted
      ansible.builtin.command:
        argv: "{{ ['sh', '-c', script, 'sh'] + disks }}"
        creates: "{{ hawser_settings.node.data | default('/var/lib/hawser') }}/groups" # a member runs without a missing disk
      vars:
        # The server matches a pattern only with mounted disks.
        disks: "{{ [hawser_settings.node.disks | default([])] | flatten | reject('search', '[*?[]') | map('regex_replace', '@(ssd|hdd)$', '') | list }}"
        script: |
          for disk; do
            path=$disk
            until [ -e "$path" ]; do path=$(dirname "$path"); done
            if [ "$(findmnt --noheadings --first-only --output TARGET --target "$path")" = / ]; then
              echo "$disk is on the root file system: mount its disk" >&2
              exit 1
            fi
          done
      changed_when: false

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ hawser_package }}"
        dest: /var/cache/hawser.deb
        mode: "0644"
      when: hawser_package is defined

    - name: Install the package
      ansible.builtin.command: dpkg --skip-same-version --refuse-downgrade --install /var/cache/hawser.deb
      environment: {LC_ALL: C}
      when: hawser_package is defined
      register: installed
      changed_when: "'Unpacking' in installed.stdout"
      failed_when: installed.rc != 0 or 'will not downgrade' in installed.stderr

    - name: Ask a running server for its name
      ansible.builtin.command: hawser status -o json
      register: running
      changed_when: false
      failed_when: false

    - name: Refuse to rename a member
      ansible.builtin.fail:
        msg: This node is the member {{ node.self }}, so give it that name in the inventory.
      vars:
        node: "{{ (running.stdout | from_json).cluster }}"
      when:
        - running is not skipped and running.rc == 0
        - node.member and node.self != hawser_settings.node.name

    - name: Write the configuration
      ansible.builtin.copy:
        content: "# Ansible writes this file.\n{{ hawser_settings | to_nice_yaml(indent=2) }}"
        dest: /etc/hawser/hawser.yaml
        mode: "0644"
        backup: true
        validate: hawser config check --config %s # as an argument, a file that does not fit the machine only gets warnings

- name: Run the cluster
  hosts: hawser
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    states: "{{ ansible_play_hosts | map('extract', hostvars, 'hawser_state') | list }}"
    members: "{{ states | selectattr('member') | list }}"
  tasks:
    - name: Stop here in check mode
      ansible.builtin.meta: end_play
      when: ansible_check_mode

    - name: Start the server
      ansible.builtin.systemd:
        name: hawser
        enabled: true
        state: started

    - name: Read the node's status
      ansible.builtin.command: hawser status -o json
      register: status
      until: status.rc == 0 # systemd does not wait for a server of 0.5
      retries: 30
      delay: 2
      changed_when: false

    - name: Check whether the server runs the installed program
      ansible.builtin.shell: '[ "/proc/$(systemctl show hawser --value --property MainPID)/exe" -ef "$(command -v hawser)" ]'
      register: current
      changed_when: false
      failed_when: current.rc > 1

    - name: Apply the settings that need no restart
      ansible.builtin.command: hawser config check --reload -o json
      when: current.rc == 0
      register: reloaded
      changed_when: reloaded.rc == 0 and (reloaded.stdout | from_json).applied | length > 0

    - name: Note the node's state
      ansible.builtin.set_fact:
        hawser_state:
          host: "{{ inventory_hostname }}"
          member: "{{ node.member }}"
          cluster: "{{ node.uuid | default('') }}"
          has_volumes: "{{ node.volumes is defined }}"
          may_vote: "{{ 'meta' in hawser_settings.node.roles | default(['meta']) }}"
          outdated: "{{ current.rc != 0 or (reloaded.stdout | from_json).needs_restart | length > 0 }}"
      vars:
        node: "{{ (status.stdout | from_json).cluster }}"

    - name: Check that there is one cluster, or that all nodes are new
      ansible.builtin.assert:
        that:
          - members | map(attribute='cluster') | select | unique | list | length <= 1
          - members | length > 0 or ansible_play_hosts | length == groups.hawser | length
        fail_msg: The nodes must not belong to different clusters, and --limit must include a member.
        quiet: true
      run_once: true

    - name: Choose the node that runs the cluster's commands
      ansible.builtin.set_fact:
        hawser_first: "{{ (members + states | selectattr('may_vote') | list + states)[0].host }}"
        # A cluster has no volume until its creation has finished.
        hawser_create: "{{ members | length == 0 or (members | length == 1 and not members[0].has_volumes) }}"
        hawser_restart: "{{ members | selectattr('outdated') | list | length > 0 }}"
        hawser_grow: "{{ members | length < ansible_play_hosts | length }}"
      run_once: true

    - name: Restart an outdated node that is not a member
      ansible.builtin.systemd:
        name: hawser
        state: restarted
      when: hawser_state.outdated and not hawser_state.member

    - name: Prepare the cluster
      when: inventory_hostname == hawser_first
      block:
        - name: Create the cluster
          ansible.builtin.command:
            argv: "{{ ['hawser', 'cluster', 'init', '--secure'] + hawser_init_args | default([]) }}"
          when: hawser_create

        - name: Read the cluster's status
          ansible.builtin.command: hawser status -o json
          register: formed
          until: formed.rc == 0 and (formed.stdout | from_json).cluster.nodes is defined
          retries: 30
          delay: 2
          changed_when: false

        - name: Refuse an open cluster
          ansible.builtin.fail:
            msg: The cluster is open, so run `hawser cluster secure` first.
          when: (formed.stdout | from_json).cluster.peer_tls | default('off') != 'required'

        - name: Restart the members one at a time
          ansible.builtin.command:
            argv: "{{ ['hawser', 'cluster', 'restart'] + hawser_restart_args | default([]) }}"
          when: hawser_restart

        - name: Create a join token
          ansible.builtin.command: hawser cluster token --ttl 30m
          when: hawser_grow
          register: token
          no_log: true
          failed_when: false

        - name: Report why there is no token
          ansible.builtin.fail:
            msg: "{{ token.stderr }}"
          when: hawser_grow and token.rc != 0

    - name: Add the new nodes
      when: not hawser_state.member and inventory_hostname != hawser_first
      block:
        - name: Join the cluster
          ansible.builtin.command:
            argv: [hawser, cluster, join, "{{ (first.nodes | selectattr('id', '==', first.self) | list)[0].peer_addr }}", --token-file, "-"]
            stdin: "{{ hostvars[hawser_first].token.stdout }}"
          vars:
            first: "{{ (hostvars[hawser_first].formed.stdout | from_json).cluster }}"
          throttle: 1
          register: joined
          no_log: true
          failed_when: false

        - name: Report why the node has not joined
          ansible.builtin.fail:
            msg: "{{ joined.stderr }}" # hawser keeps tokens out of its errors
          when: joined.rc != 0

    - name: Wait until the new nodes can take floating addresses
      ansible.builtin.command: hawser health
      when: not hawser_state.member
      register: health
      until: health.rc < 2
      retries: 60
      delay: 2
      changed_when: false
      failed_when: health.rc >= 2

    - name: Change the cluster
      when: inventory_hostname == hawser_first
      block:
        - name: Read the feature level
          ansible.builtin.command: hawser upgrade status -o json
          when: hawser_finish_upgrade | default(false) | bool
          register: upgrade
          changed_when: false

        - name: Finish the upgrade
          ansible.builtin.command: hawser upgrade finish
          vars:
            levels: "{{ upgrade.stdout | from_json }}"
          when:
            - upgrade is not skipped
            - levels.finishing or levels.level < levels.target

        - name: Apply the cluster file
          ansible.builtin.command:
            cmd: hawser apply -f - -o json
            stdin: "{{ hawser_cluster | to_nice_yaml(indent=2) }}"
          when: hawser_cluster is defined
          register: applied
          changed_when: applied.rc == 0 and (applied.stdout | from_json).changes | default([], true) | length > 0

    - name: Check that clients can work
      ansible.builtin.command: hawser health
      register: health
      until: health.rc < 2
      retries: 60
      delay: 2
      changed_when: false
      failed_when: health.rc >= 2
