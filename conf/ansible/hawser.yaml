# Installs, forms, grows and upgrades a secure cluster; see docs/automation.md#installing-with-ansible.
#
#     ansible-playbook -i inventory.yaml hawser.yaml
#
# Each step asks the nodes what is left to do, so an interrupted run can simply be repeated.
# With --check, Ansible skips each command, except those with `check_mode: false`, which must change nothing.

- name: Install and configure the nodes
  hosts: hawser
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    package: "/var/cache/hawser.{{ 'rpm' if hawser_package is search('[.]rpm$') else 'deb' }}"
    configuration: "# Ansible writes this file.\n{{ hawser_settings | to_nice_yaml(indent=2) }}"
  tasks:
    # Ansible has already parsed the inventory, so the spelling of 0711, 1.10 or off is lost.
    - name: Check that text is quoted
      ansible.builtin.assert:
        that: unquoted | length == 0
        fail_msg: "Ansible has read text as a number or a boolean, so put quotes around the value of: {{ unquoted | unique | join(', ') }}"
        quiet: true
      vars:
        given: >-
          {{ [{'hawser_rack': hawser_rack | default('')}, hawser_config, hawser_host_config | default({}),
              hawser_cluster | default({}), hawser_init_args | default([]), {'addresses.group': address_groups}] }}
        # A directory's group can be a number.
        address_groups: "{{ hawser_cluster.addresses | default([], true) | map(attribute='group', default='') | list }}"
        text_keys: hawser_rack|addresses[.]group|rack|name|pool|domain|interface|delegations|delegation_volumes|web|api|mode|volume|match|marker|remote|key|home|dns
        # This matches a text key whose value, or an item of whose list, is no string, any key with a fraction, and an owner that is a boolean.
        pattern: '"((?:--)?(?:{{ text_keys }})(?="[:,] (?:\[(?:"[^"]*", )*)?(?:true|false|[-0-9]))|\w+(?=": [0-9]+[.])|(?:user|group)(?=": (?:true|false)))'
        unquoted: "{{ given | to_json | regex_findall(pattern) }}"

    - name: Check that there is one cluster file
      ansible.builtin.assert:
        that: hawser_cluster is undefined or hawser_cluster_file is undefined
        fail_msg: Set only one of hawser_cluster and hawser_cluster_file.
        quiet: true

    - name: Read the cluster file
      ansible.builtin.slurp:
        src: "{{ hawser_cluster_file }}"
      when: hawser_cluster_file is defined
      delegate_to: localhost
      become: false
      vars: {ansible_become: false}
      register: cluster_file

    - name: Combine the node's settings
      ansible.builtin.set_fact:
        hawser_settings: >-
          {{ {'node': {'name': inventory_hostname, 'rack': hawser_rack | default('')}}
             | combine(hawser_config, hawser_host_config | default({}), recursive=true) }}

    - name: Look for a member's data
      ansible.builtin.stat:
        path: "{{ hawser_settings.node.data | default('/var/lib/hawser') }}/groups"
      register: data

    - name: Check that a new node's disks are mounted
      ansible.builtin.command:
        argv: "{{ ['sh', '-c', script, 'sh'] + disks }}"
      when: not data.stat.exists # a member runs without a missing disk
      check_mode: false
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

    - name: Bring the package to the node
      when: hawser_package is defined
      block:
        - name: Copy the package
          ansible.builtin.copy:
            src: "{{ hawser_package }}"
            dest: "{{ package }}"
            mode: "0644"
          register: copied

        - name: Check whether the node has that version
          ansible.builtin.shell: "{{ rpm if package.endswith('rpm') else deb }}"
          vars:
            rpm: rpm --query "$(rpm --query --package {{ package }})"
            deb: >-
              test "$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' "$(dpkg-deb --field {{ package }} Package)")"
              = "installed $(dpkg-deb --field {{ package }} Version)"
          when: not (ansible_check_mode and copied is changed)
          check_mode: false
          register: present
          changed_when: false
          failed_when: false

        - name: Install the package
          ansible.builtin.command: "{{ 'rpm --upgrade' if package.endswith('rpm') else 'dpkg --refuse-downgrade --install' }} {{ package }}"
          environment: {LC_ALL: C}
          when: not ansible_check_mode and present.rc != 0
          register: installed
          failed_when: installed.rc != 0 or 'will not downgrade' in installed.stderr

    - name: Ask a running server for its name
      ansible.builtin.shell: hawser status -o json # the shell exits 127 if the program is not installed
      check_mode: false
      register: running
      changed_when: false
      failed_when: false

    - name: Refuse to rename a member
      ansible.builtin.fail:
        msg: This node is the member {{ node.self }}, so give it that name in the inventory.
      vars:
        node: "{{ (running.stdout | from_json).cluster }}"
      when:
        - running.rc == 0
        - node.member and node.self != hawser_settings.node.name

    - name: Write the configuration
      ansible.builtin.copy:
        content: "{{ configuration }}"
        dest: /etc/hawser/hawser.yaml
        mode: "0644"
        backup: true
        validate: hawser config check --config %s # as an argument, a file that does not fit the machine only gets warnings
      register: written

    # Ansible skips `validate` in a preview. Only the program that the run would use knows all valid settings.
    - name: Check the configuration in a preview
      ansible.builtin.command:
        cmd: hawser config check --config /dev/stdin
        stdin: "{{ configuration }}"
      when:
        - ansible_check_mode and written is changed and running.rc != 127
        - hawser_package is undefined or present.rc | default(1) == 0
      check_mode: false
      changed_when: false

- name: Run the cluster
  hosts: hawser
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    states: "{{ ansible_play_hosts | map('extract', hostvars, 'hawser_state') | list }}"
    members: "{{ states | selectattr('member') | list }}"
  tasks:
    - name: Start the server
      ansible.builtin.systemd:
        name: hawser
        enabled: true
        state: started
      when: not (ansible_check_mode and running.rc == 127)

    - name: Read the node's status
      ansible.builtin.command: hawser status -o json
      when: not ansible_check_mode or running.rc == 0
      check_mode: false
      register: status
      until: status.rc == 0
      retries: 30
      delay: 2
      changed_when: false

    - name: Check whether the server runs the installed program
      ansible.builtin.shell: '[ "/proc/$(systemctl show hawser --value --property MainPID)/exe" -ef "$(command -v hawser)" ]'
      when: status is not skipped
      check_mode: false
      register: current
      changed_when: false
      failed_when: current.rc > 1

    - name: Apply the settings that need no restart
      ansible.builtin.command: hawser config check --reload -o json
      when: not ansible_check_mode and current.rc == 0
      register: reloaded
      changed_when: reloaded.rc == 0 and (reloaded.stdout | from_json).applied | length > 0

    - name: Show the settings that have changed
      ansible.builtin.debug:
        msg: "{{ settings }}"
      vars:
        result: "{{ reloaded.stdout | from_json }}"
        settings: "{{ result.applied + result.needs_restart }}"
      when: reloaded is not skipped and settings | length > 0

    # Only a reload tells whether the server has its file's settings, and a preview must not reload.
    - name: Check whether the configuration was touched since the last complete run
      ansible.builtin.shell: find /etc/hawser/hawser.yaml ! -cnewer /var/cache/hawser.applied | grep -q .
      when: ansible_check_mode
      check_mode: false
      register: untouched
      changed_when: false
      failed_when: false

    - name: Note the node's state
      ansible.builtin.set_fact:
        hawser_state:
          host: "{{ inventory_hostname }}"
          member: "{{ node.member }}"
          cluster: "{{ node.uuid | default('') }}"
          has_volumes: "{{ node.volumes is defined }}"
          may_vote: "{{ 'meta' in hawser_settings.node.roles | default(['meta']) }}"
          answers: "{{ status is not skipped }}"
          installs: "{{ installs }}"
          outdated: "{{ status is not skipped and (installs or current.rc != 0 or needs_restart | length > 0) }}"
          reconfigures: "{{ ansible_check_mode and (written is changed or untouched.rc != 0) }}"
      vars:
        # In a preview, the server may be stopped, and the package and the settings are still the old ones.
        node: "{{ {'member': data.stat.exists} if status is skipped else (status.stdout | from_json).cluster }}"
        installs: "{{ ansible_check_mode and hawser_package is defined and (present is skipped or present.rc != 0) }}"
        needs_restart: "{{ [] if reloaded is skipped else (reloaded.stdout | from_json).needs_restart }}"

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
        hawser_first: "{{ (members | selectattr('answers') | list + members + states | selectattr('may_vote') | list + states)[0].host }}"
        # A cluster has no volume until its creation has finished.
        hawser_create: "{{ members | length == 0 or (members | length == 1 and members[0].answers and not members[0].has_volumes) }}"
        hawser_restart: "{{ members | selectattr('outdated') | list | length > 0 }}"
        hawser_grow: "{{ members | length < ansible_play_hosts | length }}"
      run_once: true

    - name: Show what happens to the nodes
      ansible.builtin.debug:
        msg: "{{ steps | select | list }}"
      vars:
        installing: "{{ states | selectattr('installs') | map(attribute='host') | sort | join(', ') }}"
        reloading: "{{ members | selectattr('reconfigures') | map(attribute='host') | sort | join(', ') }}"
        joining: "{{ states | rejectattr('member') | map(attribute='host') | reject('==', hawser_first) | sort | join(', ') }}"
        steps:
          - "{{ 'Install the package on ' ~ installing if installing else '' }}"
          - "{{ 'Reload ' ~ reloading ~ ', and restart all members if a setting needs that' if reloading else '' }}"
          - "{{ 'Create a cluster on ' ~ hawser_first if hawser_create else '' }}"
          - "{{ 'Restart all members, one at a time, and spread the floating addresses' if hawser_restart else '' }}"
          - "{{ 'Add ' ~ joining ~ ' to the cluster' if joining else '' }}"
      when: steps | select | list | length > 0
      changed_when: ansible_check_mode
      run_once: true

    - name: Restart an outdated node that is not a member
      ansible.builtin.systemd:
        name: hawser
        state: restarted
      when: hawser_state.outdated and not hawser_state.member

    - name: Prepare the cluster
      when: not ansible_check_mode and inventory_hostname == hawser_first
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
            argv: "{{ ['hawser', 'cluster', 'restart', '--give-up-after', hawser_restart_patience | default('1m')] + hawser_restart_args | default([]) }}"
          when: hawser_restart
          register: restarted
          failed_when: restarted.rc != 0 and 'restarting node' not in restarted.stderr

        # Ansible shows a command's output only when it has ended.
        - name: Continue a slow restart
          when: hawser_restart and restarted.rc != 0
          block:
            - name: Show what the restart waits for
              ansible.builtin.debug:
                msg: "{{ restarted.stderr_lines[-2] }}"

            - name: Wait for that, and restart the other members
              ansible.builtin.command:
                argv: "{{ ['sh', '-c', script, 'sh'] + hawser_restart_args | default([]) }}"
              vars:
                script: |
                  systemctl start hawser || { journalctl --unit hawser --lines 20 --output cat >&2; exit 3; }
                  hawser cluster restart --resume "$@"
              register: resumed
              until: resumed.rc != 1 or 'waiting for' in resumed.stderr # otherwise this node's own server is still restarting
              retries: 90
              delay: 10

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

    - name: Note that the server has its settings
      ansible.builtin.command: touch /var/cache/hawser.applied
      changed_when: false

    - name: Add the new nodes
      when: not ansible_check_mode and not hawser_state.member and inventory_hostname != hawser_first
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
      when: not ansible_check_mode and not hawser_state.member
      register: health
      until: health.rc < 2
      retries: 60
      delay: 2
      changed_when: false
      failed_when: health.rc >= 2

    - name: Change the cluster
      when: inventory_hostname == hawser_first
      vars:
        exists: "{{ not (ansible_check_mode and hawser_create) }}"
        has_file: "{{ hawser_cluster is defined or hawser_cluster_file is defined }}"
        encoded: "{{ cluster_file.content if hawser_cluster_file is defined else hawser_cluster | to_nice_yaml(indent=2) | b64encode }}"
      block:
        - name: Read the feature level
          ansible.builtin.command: hawser upgrade status -o json
          when: exists and hawser_finish_upgrade | default(false) | bool
          check_mode: false
          register: upgrade
          changed_when: false

        - name: Raise the feature level
          vars:
            levels: "{{ upgrade.stdout | from_json }}"
          when:
            - upgrade is not skipped
            - levels.finishing or levels.level < levels.target or (ansible_check_mode and hawser_restart)
          block:
            - name: Show that the upgrade is finished
              ansible.builtin.debug:
                msg: Finish the upgrade from level {{ levels.level }}, which cannot be undone
              changed_when: ansible_check_mode

            - name: Finish the upgrade
              ansible.builtin.command: hawser upgrade finish

        - name: Apply the cluster file
          ansible.builtin.command:
            argv: "{{ ['sh', '-c', script, 'sh'] + (['--dry-run'] if ansible_check_mode else []) + hawser_apply_args | default([]) }}"
            stdin: "{{ encoded }}"
          vars:
            script: base64 --decode | hawser apply -f - "$@"
          when: has_file and exists
          check_mode: false
          register: applied
          changed_when: "'No changes.' not in applied.stdout_lines"

        - name: Show what the cluster file changes
          ansible.builtin.debug:
            msg: "{{ applied.stdout_lines if exists else ['Apply this file to the new cluster:'] + (encoded | b64decode).splitlines() }}"
          when: has_file

    - name: Check that clients can work
      ansible.builtin.command: hawser health
      when: not ansible_check_mode
      register: health
      until: health.rc < 2
      retries: 60
      delay: 2
      changed_when: false
      failed_when: health.rc >= 2
