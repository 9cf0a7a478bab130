# A cluster of virtual machines with Plimsoll, quotafs and system-tests: see docs/testing/vagrant.md.

setting = ->(name, default) { ENV.fetch("PLIMSOLL_VM_#{name}", default) }

brokers = Integer(setting["BROKERS", "3"])
# `ci/vagrant/provision` gives the root filesystem all of it.
disk_gib = Integer(setting["DISK_GIB", "8"])
ENV["VAGRANT_DEFAULT_PROVIDER"] ||= "libvirt"

# Each machine's address, by name; the runner is the last one.
names = (1..brokers).map { |id| "broker#{id}" } + ["runner"]
machines = names.each_with_index.to_h { |name, index| [name, "192.168.60.#{11 + index}"] }

Vagrant.configure("2") do |config|
  config.vm.box = setting["BOX", "plimsoll"]
  config.vm.boot_timeout = 600
  config.vm.synced_folder ".", "/vagrant", type: "rsync", rsync__args: [
    "--archive", "--delete", "--include=/ci/", "--include=/ci/vagrant/", "--include=/ci/vagrant/provision", "--include=/target/", "--include=/target/debian/",
    "--include=/target/debian/*.deb", "--include=/target/release/", "--include=/target/release/system-tests",
    "--include=/target/vagrant/", "--include=/target/vagrant/runner-key*", "--exclude=*"
  ]
  # The runner's SSH key for the brokers.
  config.trigger.before :up, :provision, :reload do |trigger|
    trigger.ruby do
      folder = File.join(__dir__, "target", "vagrant")
      key = File.join(folder, "runner-key")
      FileUtils.mkdir_p(folder)
      # All machines are brought up at once.
      File.open(folder) do |lock|
        lock.flock(File::LOCK_EX)
        made = File.exist?(key) || system("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "runner", "-f", key)
        abort("ssh-keygen failed") unless made
      end
    end
  end

  config.vm.provider :libvirt do |libvirt|
    libvirt.driver = setting["DRIVER", "kvm"]
    libvirt.memory = Integer(setting["MEMORY_MIB", "1024"])
    libvirt.cpus = Integer(setting["CPUS", "1"])
    libvirt.machine_virtual_size = disk_gib
  end
  config.vm.provider :virtualbox do |virtualbox, override|
    override.vm.disk :disk, size: "#{disk_gib}GB", primary: true
    virtualbox.memory = Integer(setting["MEMORY_MIB", "1024"])
    virtualbox.cpus = Integer(setting["CPUS", "1"])
  end

  machines.each do |name, address|
    config.vm.define name do |machine|
      machine.vm.hostname = name
      machine.vm.network :private_network, ip: address
      # Metrics. Vagrant picks another host port if this one is taken.
      machine.vm.network :forwarded_port, guest: 9404, host: 19_403 + Integer(name[/\d+/]), auto_correct: true if name != "runner"
      machine.vm.provision :shell, path: "ci/vagrant/provision", args: [name, *machines.map { |pair| pair.join("=") }]
    end
  end
end
