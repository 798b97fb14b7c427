/** A NestJS module whose service receives a client by injection. */
import { Injectable, Module, type OnApplicationShutdown } from '@nestjs/common';
import { Client, connect } from 'keyval';

@Injectable()
export class ReportsService implements OnApplicationShutdown {
  constructor(private readonly kv: Client) {}

  write(text: string): Promise<void> {
    return this.kv.lock('{report}', async (lock) => {
      await this.kv.put('{report}.text', text, { fence: lock });
    });
  }

  countNights(): Promise<never> {
    return this.kv.schedule('nightly', { cron: '30 2 * * *', timeZone: 'Europe/Berlin' }, () => this.kv.incr('nights'));
  }

  onApplicationShutdown(): Promise<void> {
    return this.kv.close();
  }
}

@Module({ providers: [ReportsService, { provide: Client, useFactory: () => connect(`${process.env.NODE_ADDRESS}`) }] })
export class ReportsModule {}
